package node

import (
	"context"
	"net"
	"net/netip"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/cmd/internal/serving"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/sockets"
)

// replicatedBroker is the replicatedRole of a broker.
type replicatedBroker struct {
	*replication
	sockets *sockets.Set
	listen  string // broker.listen, with the reserved port
}

func (n *Node) openReplicatedBroker(c *configs.Config) error {
	store, err := brokerStoreOptions(c)
	if err != nil {
		return err
	}
	b := &replicatedBroker{replication: n.newReplication(c), sockets: sockets.SetOn(n.options.Network)}
	n.closers = append(n.closers, b.close)
	listen, bound, err := b.sockets.Reserve(c.Broker.Listen)
	if err != nil {
		return err
	}
	b.listen = listen
	n.addListener(Broker, sockets.AddrPort(bound).String())
	n.watchBroker(c, b.status)
	return b.open(c, store, b)
}

func (b *replicatedBroker) close() error { return b.sockets.Close() }

func (b *replicatedBroker) options(c *configs.Config, store replica.Store) (broker.Options, error) {
	o, err := b.node.brokerOptions(c)
	o.Listen, o.Network, o.FS = b.listen, b.node.clusterNetwork(c, b.sockets), store.FS
	o.Replication = &broker.Replication{
		Address: store.Address, StateVersion: store.Term, Barrier: store.Barrier, RegisterAsMaster: store.SeeksSlaves, Elected: elected(c),
		Status:   b.brokerStatus,
		OnMaster: func(brokerAddr, haAddr string) { b.replica.SetMaster(brokerAddr, haAddr) },
		DialMaster: func(ctx context.Context, client netip.AddrPort) (net.Conn, error) {
			return b.replica.DialMaster(ctx, client)
		},
	}
	return o, err
}

func (b *replicatedBroker) newService(c *configs.Config, store replica.Store) (replica.Service, error) {
	o, err := b.options(c, store)
	if err != nil {
		return nil, err
	}
	o.ID, o.Listeners = 0, []net.Listener{store.Relayed}
	return b.node.newBrokerService(c, o, store.Spool)
}

func (b *replicatedBroker) newStandby(c *configs.Config, store replica.Store) (replica.Standby, error) {
	o, err := b.options(c, store)
	if err != nil {
		return nil, err
	}
	o.ID = c.Broker.StandbyID()
	standby, err := broker.NewStandby(o, store.Spool)
	if err != nil {
		return nil, err
	}
	return brokerStandby{standby, b.node.holdBroker(serving.Broker{Engine: standby, Spool: store.Spool})}, nil
}

// A brokerStandby is in the broker's slot until it has run.
type brokerStandby struct {
	*broker.Standby
	run func(context.Context) error
}

func (s brokerStandby) Run(ctx context.Context) error { return s.run(ctx) }

// brokerStatus returns the replica's status for RocketMQ's tools.
func (b *replicatedBroker) brokerStatus() broker.ReplicaStatus {
	s := b.status()
	reported := broker.ReplicaStatus{
		Master: s.Role == replica.Master, State: string(s.State), Async: s.Async, InSync: s.InSync,
		InSyncReplicas: s.InSyncReplicas, MinInSync: s.MinInSync, LagBytes: s.LagBytes, MasterAddress: s.Master,
	}
	for _, slave := range s.Slaves {
		reported.Slaves = append(reported.Slaves, broker.SlaveStatus{
			Address: slave.Address, Connected: slave.Connected, InSync: slave.InSync, Acknowledged: slave.Acknowledged, LagBytes: slave.LagBytes,
		})
	}
	for _, e := range b.replica.Epochs() {
		reported.Epochs = append(reported.Epochs, broker.Epoch{Number: e.Number, Start: e.Start})
	}
	return reported
}
