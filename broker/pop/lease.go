package pop

import (
	"cmp"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/popext"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

const (
	// leaseTerm is how long a lease lasts after a renewal. SDKs send a heartbeat at least every 30 s.
	leaseTerm = time.Minute
	// longestLease bounds the invisibility of a delivery after its pop or its last acknowledgement.
	longestLease = 3 * time.Hour
	// longestRestored takes its place from a start until the delivery's next acknowledgement. The store may be a
	// restored backup, whose deliveries the client has settled long ago.
	longestRestored = 5 * time.Minute
	// afterCrash begins the name of a lease that only acknowledgements renew; see lease.savedName.
	afterCrash = "?"
	// maxClientID bounds the name of a lease.
	maxClientID = 255
)

// A lease keeps the messages of one push consumer invisible while it runs. Its heartbeats, pops and
// acknowledgements renew it, through any endpoint. A nil lease belongs to a pop with a fixed invisible time.
//
// When the consumer's connection breaks, a new lease takes over its name. The old one is then in doubt: a response may
// be lost, so only the acknowledgements of its own deliveries renew it.
type lease struct {
	name  string
	clock clock
	*term
	began      int64
	doubtUntil atomic.Int64             // 0 unless it is in doubt
	carriers   map[*remoting.Conn]int64 // the connections of its pops, and when each last named it; guarded by leaseTable.mu
}

// A term is how long a consumer counts as running. All its leases share it. Times are in ms by the clock.
type term struct{ renewed, end atomic.Int64 }

func leaseName(group string, client []byte) string { return group + " " + string(client) }

func (l *lease) renew() {
	if l == nil {
		return
	}
	now := l.clock.now()
	l.renewed.Store(now)
	l.end.Store(now + leaseTerm.Milliseconds())
	if l.doubtUntil.Load() != 0 {
		l.doubtUntil.Store(now + leaseTerm.Milliseconds())
	}
}

// until returns when the lease ends unless it is renewed.
func (l *lease) until() int64 {
	end := l.end.Load()
	return min(end, cmp.Or(l.doubtUntil.Load(), end))
}

// sharesTerm reports whether l, which may be nil, is of the same consumer as another lease.
func (l *lease) sharesTerm(other *lease) bool { return l != nil && l.term == other.term }

// limitIn returns the time, d from now, at which a delivery ends although its lease lasts.
func (l *lease) limitIn(d time.Duration) int64 {
	if l == nil {
		return 0
	}
	return l.clock.now() + d.Milliseconds()
}

// remaining returns how long the lease still hides a delivery with a limit.
func (l *lease) remaining(limit int64) time.Duration {
	if l == nil {
		return 0
	}
	return time.Duration(min(l.until(), limit)-l.clock.now()) * time.Millisecond
}

// savedName returns the name under which the next start continues the lease. A crash loses the last
// acknowledgements, and heartbeats would hide those messages for hours. So only the final save of a clean
// shutdown writes the name that heartbeats renew.
func (l *lease) savedName(final bool) string {
	switch {
	case l == nil:
		return ""
	case final && l.doubtUntil.Load() == 0 || strings.HasPrefix(l.name, afterCrash):
		return l.name
	}
	return afterCrash + l.name
}

// A leaseTable finds leases by name.
type leaseTable struct {
	clock  clock
	mu     sync.Mutex
	byName map[string]*lease
}

func newLeaseTable(c clock) *leaseTable { return &leaseTable{clock: c, byName: map[string]*lease{}} }

// grant begins or renews a lease, for a pop over a connection, which may be nil. It returns nil for an empty name.
func (t *leaseTable) grant(name string, carrier *remoting.Conn) *lease {
	if name == "" {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.byName[name]
	if l == nil {
		l = t.beginLocked(name, new(term))
	}
	if carrier != nil {
		l.carriers[carrier] = t.clock.now()
	}
	l.renew()
	return l
}

func (t *leaseTable) beginLocked(name string, shared *term) *lease {
	t.byName[name] = &lease{name: name, clock: t.clock, term: shared, began: t.clock.now(), carriers: map[*remoting.Conn]int64{}}
	return t.byName[name]
}

// review returns the lease that a request names, or nil. It first replaces one whose connection has broken; see popext.Broken.
func (t *leaseTable) review(name string, from *remoting.Conn, req *protocol.Command) *lease {
	t.mu.Lock()
	defer t.mu.Unlock()
	l, now := t.byName[name], t.clock.now()
	if l == nil {
		return nil
	}
	ago, broken := millisField(req, popext.Broken)
	broken = broken && l.began < now-ago
	for carrier, heard := range l.carriers {
		if carrier == from {
			l.carriers[carrier] = now
		} else if carrier.Closed() || now-heard > leaseTerm.Milliseconds() { // its endpoint has crashed, or has lost its power
			broken = true
		}
	}
	if !broken {
		return l
	}
	l.doubtUntil.Store(now + leaseTerm.Milliseconds())
	l.carriers = nil
	return t.beginLocked(name, l.term)
}

// dismiss notes that the endpoint at a connection has ended its part in a lease, which may be nil, in order.
func (t *leaseTable) dismiss(l *lease, carrier *remoting.Conn) {
	if l != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(l.carriers, carrier)
	}
}

// expire forgets the leases that have been over for a term.
func (t *leaseTable) expire() {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.byName, func(_ string, l *lease) bool { return l.end.Load() < t.clock.now()-leaseTerm.Milliseconds() })
}

// endLease ends a lease some ms after its last renewal, unless it is renewed by then.
func (s *Service) endLease(l *lease, after int64) {
	if l == nil {
		return
	}
	end := l.end.Load()
	sooner := l.renewed.Load() + after
	if sooner >= end || !l.end.CompareAndSwap(end, sooner) {
		return
	}
	s.inflight.reschedule(l)
	for p, o := range s.orders.leased() {
		if o.lease.sharesTerm(l) {
			s.freed(p)
		}
	}
}

// reschedule makes the check points of a lease fall due when that ends.
func (t *inflight) reschedule(l *lease) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.checks {
		if c.lease.sharesTerm(l) && c.at != notInAgenda {
			t.moveLocked(c, min(c.due, t.now()+c.lease.remaining(c.limit)))
		}
	}
}

// renameLeases makes the next save write all leased deliveries again; see lease.savedName. No request may run.
func (s *Service) renameLeases(final bool) {
	for p, o := range s.orders.leased() {
		renamed := *o
		renamed.Lease = o.lease.savedName(final)
		s.orders.set(p, &renamed)
	}
	s.inflight.mu.Lock()
	defer s.inflight.mu.Unlock()
	s.keeper.final = final
	for _, c := range s.inflight.checks {
		if c.lease != nil {
			s.inflight.touchLocked(c)
		}
	}
}
