package sidecar

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/sidecar/web"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/routestatus"
	"github.com/sluicemq/sluice/upstream/streams"
)

// Replication connects a sidecar to the replica that owns its store.
type Replication struct {
	// Status describes the replica. It must not wait for a disk or a peer.
	Status func() replica.Status
	// Barrier returns nil once the in-sync slaves have confirmed that this sidecar is still their
	// master. A Standby does not need it.
	Barrier func() error
	// PeerStreams (may be nil) is streams.Options.Peers.
	PeerStreams func() (peers []streams.Settings, waiting bool)
	// Term counts the promotions of the group.
	Term int64
	// Relayed (may be nil) has the RocketMQ clients that a former master passes on.
	Relayed net.Listener
}

// ofEngine returns the engine's options, or nil if r is nil.
func (r *Replication) ofEngine() *broker.Replication {
	if r == nil {
		return nil
	}
	return &broker.Replication{Barrier: r.Barrier, StateVersion: r.Term}
}

// MergeCommits takes over the consumer offsets that a former master has kept; see broker.KeptOffsets.
func (s *Sidecar) MergeCommits(data []byte) error { return s.engine.MergeCommits(data) }

// A Standby serves status, metrics and probes while a replicated store has no Sidecar: on a slave, and
// on a master that waits for its slaves. It changes no file, and outlives the spools that the replica
// opens. It is safe for concurrent use.
type Standby struct {
	o       Options
	ingest  *ingest.Path // only authenticates
	monitor *status.Monitor

	mu         sync.RWMutex
	spool      *spool.Spool // nil while the replica has closed it
	unregister func()       // removes spool from Options.Health
}

// NewStandby returns a Standby for options with Replication. It binds nothing.
func NewStandby(o Options) (*Standby, error) {
	o.setDefaults()
	path, err := ingest.New(ingest.Options{Access: o.Access, Settings: o.Ingest})
	if err != nil {
		return nil, err
	}
	s := &Standby{o: o, ingest: path}
	from := routestatus.Sources{Edge: o.EdgeID, Replication: o.Replication.Status, Health: o.Health.Roles(health.Process, healthRole)}
	s.monitor = status.New(routestatus.NewStandby(from, s.stats), status.Sources{})
	return s, nil
}

// SetSpool sets the spool that reports describe, or nil. The previous one is not used after it returns.
func (s *Standby) SetSpool(sp *spool.Spool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.spool != nil {
		s.unregister()
	}
	s.spool = sp
	if sp != nil {
		s.unregister = s.o.Health.Add(healthRole, sp)
	}
}

func (s *Standby) stats() spool.Stats {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.spool == nil {
		return spool.Stats{DiskFree: -1}
	}
	return s.spool.Stats()
}

func (s *Standby) rejection() error { return storestatus.NotServing(new(s.o.Replication.Status())) }

// ListenHTTP binds the addresses of the HTTP input. The caller must call serve, which responds to requests
// about topics with 503 until its context ends, and then releases the addresses.
func (s *Standby) ListenHTTP() (serve func(context.Context) error, err error) {
	var l listeners
	if l.http, err = listen(s.o.Sockets, s.o.HTTP.Listen, s.o.HTTP.Unix); err != nil {
		l.close()
		return nil, fmt.Errorf("open the HTTP input: %w", err)
	}
	return func(ctx context.Context) error {
		if len(l.http) == 0 || ctx.Err() != nil { // accept nothing: clients of an inherited socket stay queued
			l.close()
			return nil
		}
		o := httpOptions(&s.o, s.ingest, s.monitor, l.http)
		o.Unavailable = s.rejection
		return web.New(o).Run(ctx)
	}, nil
}

// DiscardInput turns away the clients of all other inputs until ctx ends. Most of their ports are closed
// anyway; this is for the sockets that stay open, such as those inherited from systemd.
func (s *Standby) DiscardInput(ctx context.Context) error {
	return s.discard(ctx, s.o.RocketMQ.Listen, s.o.RocketMQ.VIPListen)
}

// RelayInput is DiscardInput, except that it passes the RocketMQ input's TCP clients on to the master.
func (s *Standby) RelayInput(ctx context.Context, dialMaster func(context.Context, netip.AddrPort) (net.Conn, error)) (err error) {
	var l listeners
	if l.rocket, err = listen(s.o.Sockets, s.o.RocketMQ.Listen, UnixSocket{}); err != nil || len(l.rocket) == 0 {
		return err
	}
	l.openVIP(&s.o)
	relay, err := broker.NewRelay(broker.Options{
		Listeners: l.rocket, TLS: s.o.RocketMQ.TLS, TLSOnly: s.o.RocketMQ.TLSOnly, OtherHosts: s.o.RocketMQ.OtherHosts,
		Budget: s.o.Budget, Logger: s.o.Logger,
		Replication: &broker.Replication{DialMaster: dialMaster},
	})
	if err != nil {
		l.close()
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return relay.Run(ctx) })
	group.Go(func() error { return s.discard(ctx) })
	return group.Wait()
}

// discard turns away the clients of some RocketMQ ports, and of the inputs that are never relayed.
func (s *Standby) discard(ctx context.Context, ports ...string) error {
	addresses := slices.Concat(ports, []string{sockets.UnixPrefix + s.o.RocketMQ.Unix.Path})
	var datagrams []string
	for _, input := range deviceInputs(&s.o) {
		addresses, datagrams = append(addresses, input.streams...), append(datagrams, input.datagrams...)
	}
	unset := func(address string) bool { return address == "" || address == sockets.UnixPrefix }
	return s.o.Sockets.Discard(ctx, slices.DeleteFunc(addresses, unset), datagrams)
}

// Mount adds status, metrics and probes to a control API, and rejects the other calls of a Sidecar.
func (s *Standby) Mount(mux *http.ServeMux) {
	mountMonitor(mux, s.monitor)
	mux.Handle("/v1/", control.Handle(func(*http.Request) (any, error) {
		return nil, control.Errorf(http.StatusServiceUnavailable, "only the serving master does this: %v", s.rejection())
	}))
}

// Check returns why Apply cannot accept the settings of the inputs, or nil.
func (s *Standby) Check(next ingest.Settings) error { return s.ingest.Check(next) }

// Apply puts checked settings into force. They decide who may read status and metrics.
func (s *Standby) Apply(next ingest.Settings) { s.ingest.Apply(next) }

// Status reports on the replica and its spool.
func (s *Standby) Status() *status.Report { return s.monitor.Report() }

// Monitor returns the source of the standby's status, probes and metrics.
func (s *Standby) Monitor() *status.Monitor { return s.monitor }

// Progressing returns an error if the disk hangs or has failed.
func (s *Standby) Progressing() error { return s.monitor.Progressing() }
