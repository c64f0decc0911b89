package replica

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/deletion"
	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A master and its slaves tell each other their limits, and package deletion decides what the group keeps.
// Limits do not depend on a replica's log, so they count whether it is in sync or not.

const (
	limitsInterval = time.Second
	// A peer counts as present for presentFor after its connection has ended. Its limits count for rememberFor,
	// so that neither its restart nor a fail-over leaves one replica to decide alone.
	presentFor  = 4 * limitsInterval
	rememberFor = 30 * time.Second
)

// A Profile has the settings that should be equal on all replicas. A difference only shows in the Status.
type Profile struct {
	// Digests has a digest of each value by configuration key. A key that only one replica has is ignored.
	Digests   map[string]string  `json:"digests"`
	TopicAges deletion.TopicAges `json:"topic_ages,omitempty"`
	// Policies are the service's own rules of deletion; see Replica.PeerPolicies.
	Policies json.RawMessage `json:"policies,omitempty"`
}

func (r *Replica) profile() *Profile {
	if r.o.Profile == nil {
		return &noProfile
	}
	return r.o.Profile()
}

var noProfile Profile

// A peerReport is what another replica last said about itself.
type peerReport struct {
	wire.Peer
	limits     deletion.Limits
	profile    *Profile
	closedAt   *atomic.Pointer[time.Time] // of its connection; holds nil while that is open
	clockAhead time.Duration
	heardAt    time.Time
}

// A peerTable has the latest report of each peer. Reading it takes no lock.
type peerTable struct {
	mu      sync.Mutex                   // serializes put
	reports atomic.Pointer[[]peerReport] // sorted by id; replaced, never changed in place
}

// since returns the reports of the peers that are connected, or were less than an age ago.
func (t *peerTable) since(age time.Duration) (reports []peerReport) {
	if all := t.reports.Load(); all != nil {
		reports = slices.DeleteFunc(slices.Clone(*all), func(p peerReport) bool {
			closed := p.closedAt.Load()
			return closed != nil && time.Since(*closed) >= age
		})
	}
	return reports
}

func (t *peerTable) put(report peerReport) {
	t.mu.Lock()
	defer t.mu.Unlock()
	reports := slices.DeleteFunc(t.since(rememberFor), func(p peerReport) bool { return p.ID == report.ID })
	reports = append(reports[:min(len(reports), wire.MaxPeers-1)], report)
	slices.SortFunc(reports, func(a, b peerReport) int { return cmp.Compare(a.ID, b.ID) })
	t.reports.Store(&reports)
}

// voters returns the peers whose limits count. Without any, the replica decides alone, unless it waits for them.
func (r *Replica) voters(s *store) (peers []peerReport, waiting bool) {
	if r.o.Async { // no slave is ever in sync
		return nil, false
	}
	peers = r.peers.since(rememberFor)
	return peers, len(peers) == 0 && len(r.meta.get().Peers) > 0 && (!s.led.Load() || s.spool.Suspended() != nil)
}

// peerLimits implements spool.Options.PeerLimits.
func (r *Replica) peerLimits(s *store) (limits []deletion.Limits, waiting bool) {
	peers, waiting := r.voters(s)
	for _, peer := range peers {
		limits = append(limits, peer.limits)
	}
	return limits, waiting
}

// PeerPolicies returns Profile.Policies of the replicas that have a say in deletions, or that they are still
// awaited. It does not block.
func (r *Replica) PeerPolicies() (policies []json.RawMessage, waiting bool) {
	peers, waiting := r.voters(r.store.Load())
	for _, peer := range peers {
		policies = append(policies, peer.profile.Policies)
	}
	return policies, waiting
}

// differences compares this replica with its present peers.
func (r *Replica) differences() (all []Difference) {
	for _, peer := range r.peers.since(presentFor) {
		d, ours := Difference{ID: peer.ID, Address: peer.Address}, r.profile().Digests
		for _, key := range slices.Sorted(maps.Keys(ours)) {
			if theirs, ok := peer.profile.Digests[key]; ok && theirs != ours[key] {
				d.Keys = append(d.Keys, key)
			}
		}
		if peer.clockAhead.Abs() >= clock.Tolerance {
			d.ClockAheadSeconds = int64(peer.clockAhead.Round(time.Second) / time.Second)
		}
		if len(d.Keys) > 0 || d.ClockAheadSeconds != 0 {
			all = append(all, d)
		}
	}
	return all
}

// A limitsFrame is the content of a wire.Limits frame.
type limitsFrame struct {
	deletion.Limits
	Clocks []peerClock `json:"clocks,omitempty"` // of a master's other slaves
}

// A limitsExchange sends and receives limits and profiles on one connection. One goroutine may do each.
type limitsExchange struct {
	r    *Replica
	conn *wire.Conn
	peer wire.Peer

	sentAt   time.Time
	sent     *Profile
	received *Profile
	closedAt *atomic.Pointer[time.Time]
}

func (r *Replica) exchangeLimits(conn *wire.Conn, theirs *wire.Hello) *limitsExchange {
	return &limitsExchange{r: r, conn: conn, peer: theirs.Peer, closedAt: new(atomic.Pointer[time.Time])}
}

// close records the end of the connection.
func (e *limitsExchange) close() { e.closedAt.Store(new(time.Now())) }

// run sends at intervals until ctx ends or the connection fails.
func (e *limitsExchange) run(ctx context.Context) error {
	for wake.Sleep(ctx, limitsInterval) {
		if err := e.sendIfDue(time.Now()); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (e *limitsExchange) sendIfDue(now time.Time) error {
	if now.Sub(e.sentAt) < limitsInterval {
		return nil
	}
	e.sentAt = now
	if profile := e.r.profile(); profile != e.sent {
		e.sent = profile
		if err := wire.SendJSON(e.conn, wire.Profile, profile); err != nil {
			return err
		}
	}
	return wire.SendJSON(e.conn, wire.Limits, limitsFrame{e.r.store.Load().spool.Limits(), e.r.clocksFor(e.peer.ID)})
}

// receive handles a Profile or Limits frame.
func (e *limitsExchange) receive(f wire.Frame) error {
	if f.Type == wire.Profile {
		profile, err := wire.DecodeJSON[Profile](f)
		e.received = &profile
		return err
	}
	limits, err := wire.DecodeJSON[limitsFrame](f)
	switch {
	case err != nil:
		return err
	case e.received == nil || limits.MaxAge <= 0 || min(limits.MaxBytes, limits.Capacity, limits.Disk) < 0, len(limits.Clocks) > wire.MaxPeers:
		return f.Unexpected()
	}
	limits.TopicAges = e.received.TopicAges
	ahead := time.UnixMilli(limits.Clock).Sub(time.UnixMilli(e.r.store.Load().spool.Limits().Clock))
	e.r.peers.put(peerReport{Peer: e.peer, limits: limits.Limits, profile: e.received, closedAt: e.closedAt, clockAhead: ahead, heardAt: time.Now()})
	e.r.observeClocks(append(limits.Clocks, peerClock{e.peer.ID, limits.Clock}))
	return nil
}
