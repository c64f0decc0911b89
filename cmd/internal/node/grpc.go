package node

import (
	"context"
	"errors"
	"net"
	"net/netip"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi"
	"github.com/sluicemq/sluice/sockets"
)

// openGRPC binds the listener for gRPC clients, if the node has one. It serves in every role of a replica.
func (n *Node) openGRPC(c *configs.Config, inputs *sockets.Set) error {
	role, address := c.GRPCRole(), c.GRPC.Listen
	optional := address == "" && c.Origin("grpc.listen").Source == configs.FromDefault
	if optional && !overlapsAny(n.grpcFallback, listenAddresses(c)) {
		address = n.grpcFallback
	}
	if role == "" || address == "" {
		return nil
	}
	name, security := BrokerGRPC, c.Broker.TLS
	o := grpcapi.Options{
		Engine: brokerEngine{n}, NameServers: n.nameServers(c), Broker: c.Broker.Name, MaxMessage: int(c.Broker.MaxMessage),
		Network: n.clusterNetwork(c, n.options.Network), Signer: n.auth.signer, Budget: n.budget.GRPC,
		Failures: n.auth.control.Failures(), OtherHosts: n.hostRules.of("grpc"),
	}
	if role == configs.RoleSidecar {
		name, security = SidecarGRPC, c.Sidecar.Doors.RocketMQ.TLS
		o.Engine, o.Sidecar, o.MaxMessage = sidecarEngine{n}, true, int(c.Sidecar.MaxMessage)
	}
	var err error
	if o.TLS, err = n.coreTLS(security); err != nil {
		return err
	}
	o.TLSOnly, o.Logger = security.RejectsPlainText(), n.log.With("listener", name)
	listener, err := inputs.Listen(address)
	if err != nil && optional {
		n.log.Warn("cannot open the default port for gRPC clients; starting without it; set grpc.listen to another address", "err", err)
		return nil
	} else if err != nil {
		return err
	}
	n.closers = append(n.closers, listener.Close)
	n.supervisor.add(string(name), grpcapi.NewServer(listener, o).Run)
	n.addListener(name, listener.Addr().String())
	return nil
}

var errChangingRole = errors.New("this node is changing its role")

// brokerEngine is the grpcapi.Engine of a broker.
type brokerEngine struct{ *Node }

func (e brokerEngine) Dial(ctx context.Context, client netip.AddrPort) (net.Conn, error) {
	if engine := e.broker.Load().Engine; engine != nil {
		return engine.Pipe(ctx, client)
	}
	return nil, errChangingRole
}

func (e brokerEngine) Is(address string) bool {
	b := e.Broker()
	return b != nil && b.Advertised() == address
}

func (e brokerEngine) Passwords(user string) []string { return e.auth.control.Passwords(user) }

// sidecarEngine is the grpcapi.Engine of a sidecar. A slave passes its clients on to the master.
type sidecarEngine struct{ *Node }

func (e sidecarEngine) Dial(ctx context.Context, client netip.AddrPort) (net.Conn, error) {
	if s := e.Sidecar(); s != nil {
		return s.RocketMQPipe(ctx, client)
	}
	return e.replication.replica.DialMaster(ctx, client)
}

func (sidecarEngine) Is(string) bool { return true }

func (e sidecarEngine) Passwords(user string) []string {
	var own string
	if s := e.Sidecar(); s != nil {
		own = s.Settings().Ingest["rocketmq"].Users[user].Password
	} else {
		for _, u := range e.replication.config.Load().Sidecar.Doors.RocketMQ.Users {
			if u.User == user {
				own = u.Password
			}
		}
	}
	return append(e.auth.control.Passwords(user), own)
}
