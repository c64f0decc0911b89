package node

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/cmd/internal/agent"
	"github.com/sluicemq/sluice/cmd/internal/serving"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/net/listen"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/sockets"
)

const (
	// electionGrace bounds how long a starting node leaves clients in systemd's sockets because it may be elected.
	electionGrace = 10 * time.Second
	electionPoll  = 20 * time.Millisecond
	// relayPeriod is how long a former master keeps its RocketMQ port open. Apache's clients refresh their routes
	// every 30 s. After that the port is closed, so that clients with a list of hosts skip this one.
	relayPeriod = 40 * time.Second
)

// replicatedSidecar is the replicatedRole of a sidecar. The replica calls its methods one at a time.
//
// Its one standby serves the HTTP input whenever no sidecar does, also while the replica has closed the
// spool: a liveness probe that failed during a long seeding would restart the slave.
type replicatedSidecar struct {
	*replication
	sockets  *sockets.Set
	reserved map[string]string // the ports to listen on, by key
	vip      string            // the VIP address of the RocketMQ input; "" if it has none

	running  chan struct{} // closed once the node has taken up its first role
	stopHTTP func()        // stops the standby's HTTP input; nil while that is not bound
	relayEnd time.Time     // relayPeriod after the end of the last service

	identityChanged wake.Signal
	overlayChanged  wake.Signal
	beganUnjoined   bool
	logins          loginHistory
}

// openReplicatedSidecar takes over inputs.
func (n *Node) openReplicatedSidecar(c *configs.Config, inputs *sockets.Set) error {
	s := &replicatedSidecar{
		replication: n.newReplication(c), sockets: inputs, reserved: map[string]string{}, running: make(chan struct{}),
		identityChanged: wake.NewSignal(), overlayChanged: wake.NewSignal(), beganUnjoined: !n.identity.HasJoined(c),
	}
	n.closers = append(n.closers, s.close)
	socketActivated := inputs.Inherited() // before reserve adds sockets of its own
	store, err := sidecarStoreOptions(c)
	if err != nil {
		return err
	}
	if err := s.reserve(c); err != nil {
		return err
	}
	s.reserveVIP(c)
	o, err := s.options(c, nil)
	if err != nil {
		return err
	}
	if s.beganUnjoined && n.identity.Member() != nil { // an id that this host has made up is not the pair's
		o.EdgeID = cmp.Or(c.Sidecar.EdgeID, cmp.Or(agent.ConfiguredToken(c), new(enroll.Token)).Edge)
	}
	if s.standby, err = sidecar.NewStandby(o); err != nil {
		return err
	}
	routes := new(http.ServeMux)
	s.standby.Mount(routes)
	n.sidecar.Fallback = serving.Sidecar{Monitor: s.standby.Monitor(), HTTPInput: s.standby.HTTPInput(), Control: routes}
	n.supervisor.add("standby", n.onceStarted(func(ctx context.Context) {
		if elected(c) && socketActivated {
			awaitElection(ctx, s.status, n.electionGrace)
		}
		if ctx.Err() == nil {
			close(s.running)
		}
	}))
	n.supervisor.add("overlay", func(ctx context.Context) error { n.agent.FollowOverlay(ctx, s.overlayChanged); return nil })
	return s.open(c, store, s)
}

// awaitElection returns once the replica serves or has found its master, or after grace. Every replica
// starts as a slave, which would turn away the clients that it can serve a moment later.
func awaitElection(ctx context.Context, status func() replica.Status, grace time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	for s := status(); s.State == replica.Searching || s.State == replica.Waiting; s = status() {
		if !wake.Sleep(ctx, electionPoll) {
			return
		}
	}
}

// reserve fixes the addresses of all inputs, so that a taken port fails the start and not a promotion.
func (s *replicatedSidecar) reserve(c *configs.Config) error {
	for _, l := range listen.Inputs(c) {
		reserve := s.sockets.Reserve
		if l.Network.IsDatagram() {
			reserve = s.sockets.ReservePacket
		}
		fixed, bound, err := reserve(l.Address)
		if err != nil {
			return err
		}
		if !l.Network.IsUnix() {
			s.reserved[l.Key()] = fixed
		}
		s.node.addListener(ListenerName(l.Name), sockets.Address(bound))
	}
	return nil
}

// reserveVIP keeps the VIP port for the times as master. If it is taken, each promotion tries to bind it.
func (s *replicatedSidecar) reserveVIP(c *configs.Config) {
	if s.vip = s.node.sidecarVIP(c); s.vip == "" {
		return
	}
	if _, _, err := s.sockets.Reserve(s.vip); err != nil {
		s.node.log.Warn("cannot reserve the VIP port; trying again as master", "role", configs.RoleSidecar, "err", err)
	}
}

func (s *replicatedSidecar) options(c *configs.Config, barrier func() error) (sidecar.Options, error) {
	fixed := *c
	for key, address := range s.reserved {
		*listen.Value[string](&fixed, key) = address
	}
	o, err := s.node.sidecarOptions(&fixed, s.sockets)
	o.RocketMQ.VIPListen = s.vip
	o.Replication = &sidecar.Replication{Status: s.status, Barrier: barrier, PeerStreams: s.peerStreams}
	return o, err
}

func (s *replicatedSidecar) close() error {
	s.closeHTTP()
	return s.sockets.Close()
}

// openHTTP binds the standby's HTTP input unless it is bound. It is served only once the node has taken up
// its role: the clients that systemd queued for a master are left to the sidecar.
func (s *replicatedSidecar) openHTTP() error {
	if s.stopHTTP != nil {
		return nil
	}
	serve, err := s.standby.ListenHTTP()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var server sync.WaitGroup
	server.Go(func() {
		select {
		case <-s.running:
		case <-ctx.Done():
		}
		if err := serve(ctx); err != nil {
			s.node.log.Error("cannot serve status and probes on the HTTP input", "err", err)
		}
	})
	s.stopHTTP = func() { cancel(); server.Wait() }
	return nil
}

func (s *replicatedSidecar) closeHTTP() {
	if s.stopHTTP != nil {
		s.stopHTTP()
		s.stopHTTP = nil
	}
}

func (s *replicatedSidecar) newService(c *configs.Config, store replica.Store) (replica.Service, error) {
	if err := s.node.identity.OpenAsMaster(c, store.FS); err != nil {
		return nil, err
	}
	s.logins.begin()
	o, err := s.options(c, store.Barrier)
	if err != nil {
		return nil, err
	}
	o.FS, o.Replication.Term, o.Replication.Relayed = store.FS, store.Term, store.Relayed
	s.closeHTTP()
	service, err := s.node.newSidecarService(o, store.Spool)
	if err != nil {
		return nil, err
	}
	return afterRun(service, func() { s.relayEnd = time.Now().Add(relayPeriod) }), nil
}

func (s *replicatedSidecar) newStandby(c *configs.Config, store replica.Store) (replica.Standby, error) {
	kept, err := broker.OpenKeptOffsets(broker.Options{Dir: StoreDir(c, configs.RoleSidecar), FS: store.FS, Logger: s.node.log}, store.Spool)
	if err != nil {
		return nil, err
	}
	if err := s.openHTTP(); err != nil {
		return nil, err
	}
	s.standby.SetSpool(store.Spool)
	s.overlayChanged.Notify() // seeding may have replaced it
	return sidecarStandby{kept, s, s.relayEnd}, nil
}

// A sidecarStandby ties the standby to one spool.
type sidecarStandby struct {
	*broker.KeptOffsets
	role     *replicatedSidecar
	relayEnd time.Time
}

func (s sidecarStandby) StateChanged(name string) {
	if strings.HasPrefix(name, enroll.PairFile) {
		s.role.identityChanged.Notify()
	}
	if strings.HasPrefix(name, agent.OverlayFile) {
		s.role.overlayChanged.Notify()
	}
	s.KeptOffsets.StateChanged(name)
}

func (s sidecarStandby) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var keeping sync.WaitGroup
	defer keeping.Wait()
	defer cancel()
	keeping.Go(func() { s.KeptOffsets.Run(ctx) })
	keeping.Go(func() { s.role.followIdentity(ctx) })
	defer s.role.standby.SetSpool(nil)
	select {
	case <-s.role.running:
		if s.role.status().Role == replica.Slave { // the clients of a waiting master stay queued
			s.relay(ctx)
			return s.role.standby.DiscardInput(ctx)
		}
	case <-ctx.Done():
	}
	<-ctx.Done()
	return nil
}

// relay passes the clients of a former master on to the new one, until relayEnd.
func (s sidecarStandby) relay(ctx context.Context) {
	ctx, cancel := context.WithDeadline(ctx, s.relayEnd)
	defer cancel()
	if ctx.Err() != nil {
		return
	}
	if err := s.role.standby.RelayInput(ctx, s.role.replica.DialMaster); err != nil {
		s.role.node.log.Warn("cannot relay RocketMQ clients to the master; they fail until they refresh their routes", "err", err)
	}
}
