// Package prelogin bounds the connections of a process that have not logged in, on all its ports together.
//
//	accept ─▶ connected ─▶ waiting ─▶ in a slot, for a few round trips ─▶ logged in, and no longer counted
//
// A connection is cheap until it begins TLS or HTTP, for which it needs a slot. Before its login, a client on a slow
// link looks like one that stalls. So nothing is closed while there is space, a slot is safe for a grace period, and
// the connections that yield first are those of the largest class: the same source, at the same stage.
//
// A handshake is expensive, and wasted unless it ends before its client gives up. So slots are given out one at a time,
// each after the process has done the work that was ready. When thousands connect at once, they thus wait here, where
// that costs nothing and the newest comes first. They do not wait in the kernel's queue, which yields the oldest.
package prelogin

import (
	"cmp"
	"math"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/net/fdlimit"
	"github.com/sluicemq/sluice/sockets"
)

const (
	// budgetPerSlot gives the default budget 256 slots, which take about 64 KiB each.
	budgetPerSlot  = 192 << 10
	maxSlots       = 768 // below the number at which an HTTP server evicts connections itself
	entriesPerSlot = 8
	// grace is the time for one round trip while others wait.
	grace = 3 * time.Second
	// maxWait is the time after which a waiting client has too little of an edge's 10 s left for its handshake.
	maxWait = 7 * time.Second
	// A connection that has sent bulkBytes also needs one of bulkSlots, because TLS buffers messages of up to 256 KiB.
	bulkBytes = 24 << 10
	bulkSlots = 16
	bulkGrace = 10 * time.Second
)

// A stage is how far a connection has got. From firstFlight on it has a slot, and each write begins the next stage.
type stage int

const (
	connected stage = iota
	waiting
	firstFlight
	lastFlight = firstFlight + 3
)

// A sourceKey is an IPv4 address or an IPv6 /64, and the port that it connects to.
type sourceKey struct {
	network netip.Prefix
	port    uint16
}

// A source counts the entries that have one key.
type source struct {
	key     sourceKey
	total   int
	byStage [lastFlight + 1]int
}

// A Table has the connections that have not logged in. A nil *Table has no limit.
type Table struct {
	required func() bool
	limit    int // of entries
	slots    int
	grace    time.Duration
	maxWait  time.Duration
	bulk     *Table

	mu       sync.Mutex
	sources  map[sourceKey]*source
	lists    [firstFlight + 1][]*Entry // connected, waiting and in a slot; each in the order of Entry.since
	classes  []int                     // the number of classes without a slot, by size - 1; the last is not 0
	starting *Entry                    // has got its slot, and is letting other goroutines run; no other gets one meanwhile
	evicted  []net.Conn                // for unlock
	timer    *time.Timer               // ends a grace period; runs only while entries wait
}

// New returns a table for a memory budget of size bytes. It applies while required reports that clients must log in.
func New(size int64, required func() bool) *Table {
	limit := max(fdlimit.Share(2*entriesPerSlot*int(min(size/budgetPerSlot, maxSlots)))/2, entriesPerSlot)
	return &Table{
		required: required, limit: limit, slots: limit / entriesPerSlot, grace: grace, maxWait: maxWait, sources: map[sourceKey]*source{},
		bulk: &Table{slots: bulkSlots, grace: bulkGrace, maxWait: math.MaxInt64, sources: map[sourceKey]*source{}},
	}
}

// Required reports whether clients must log in.
func (t *Table) Required() bool { return t != nil && t.required() }

// Enter adds a new connection, for which it may close others. The caller must call Leave on the result, which is nil
// if no login is required.
func (t *Table) Enter(conn net.Conn) *Entry {
	if !t.Required() {
		return nil
	}
	from := sockets.AddrPort(conn.RemoteAddr()).Addr()
	network, _ := from.Prefix(min(from.BitLen(), 64)) // the length is valid
	admitted := fdlimit.AdmitsClient(conn)
	t.mu.Lock()
	defer t.unlock()
	keep := t.limit - 1
	if !admitted { // a single free descriptor would go to whoever reconnects fastest
		keep = t.lenLocked() / 2
	}
	for t.lenLocked() > keep {
		t.surplusLocked().evictLocked()
	}
	t.grantLocked()
	return t.addLocked(sourceKey{network, sockets.AddrPort(conn.LocalAddr()).Port()}, conn)
}

// unlock releases mu, and then closes the evicted connections. Close waits for a connection's reader, and handshakes
// that waited behind it for mu would time out.
func (t *Table) unlock() {
	evicted := t.evicted
	t.evicted = nil
	t.mu.Unlock()
	for _, conn := range evicted {
		_ = conn.Close()
	}
}

func (t *Table) lenLocked() int {
	return len(t.lists[connected]) + len(t.lists[waiting]) + len(t.lists[firstFlight])
}

func (t *Table) addLocked(key sourceKey, conn net.Conn) *Entry {
	t.sources[key] = cmp.Or(t.sources[key], &source{key: key})
	e := &Entry{table: t, source: t.sources[key], conn: conn, granted: make(chan struct{})}
	e.source.total++
	e.linkLocked(connected)
	return e
}

// surplusLocked returns the entry that yields to a new one: the oldest of the largest class without a slot. If that
// class is a queue, a slot yields instead where it can, so that new connections still get their chance in a flood.
func (t *Table) surplusLocked() (victim *Entry) {
	for _, list := range t.lists[:firstFlight] {
		// A fleet has a class for each edge. Its oldest entries have given up, and its newest are about to send.
		for _, e := range list {
			if victim != nil && !e.since.Before(victim.since) {
				break
			}
			if e.classSize() == len(t.classes) {
				victim = e
			}
		}
	}
	if victim == nil {
		return t.lists[firstFlight][0]
	}
	if victim.stage == waiting {
		// The older half of the slots keeps its grace, so a fleet behind one address always makes progress.
		return cmp.Or(t.ofMajorityLocked(t.slots/2), victim)
	}
	return victim
}

// resizeLocked adds 1 or -1 to the size of a class.
func (t *Table) resizeLocked(s *source, at stage, by int) {
	s.byStage[at] += by
	if at >= firstFlight {
		return
	}
	size := s.byStage[at]
	if size > len(t.classes) {
		t.classes = append(t.classes, 0)
	}
	if size > 0 {
		t.classes[size-1]++
	}
	if before := size - by; before > 0 {
		t.classes[before-1]--
	}
	if last := len(t.classes) - 1; t.classes[last] == 0 {
		t.classes = t.classes[:last]
	}
}

// ofMajorityLocked returns the entry after the skip oldest of the class that has over half of the slots, or nil.
func (t *Table) ofMajorityLocked(skip int) *Entry {
	for _, e := range t.lists[firstFlight] {
		if e.classSize() > t.slots/2 {
			if skip == 0 {
				return e
			}
			skip--
		}
	}
	return nil
}

// grantLocked gives a free or overdue slot to a waiting entry of the smallest source. The newest comes first:
// in order of arrival, it would wait for the grace of all that stall, and get its slot after its client has given up.
func (t *Table) grantLocked() {
	if t.timer != nil {
		t.timer.Stop()
	}
	for len(t.lists[waiting]) > 0 && time.Since(t.lists[waiting][0].since) > t.maxWait {
		t.lists[waiting][0].evictLocked()
	}
	if t.starting == nil && len(t.lists[waiting]) > 0 {
		var next *Entry
		for _, e := range slices.Backward(t.lists[waiting]) {
			if next == nil || e.source.total < next.source.total {
				next = e
			}
			if next.source.total == 1 {
				break
			}
		}
		if len(t.lists[firstFlight]) >= t.slots && !t.freeSlotLocked(next) {
			return
		}
		next.moveLocked(firstFlight)
		t.starting = next
		close(next.granted)
	}
}

// freeSlotLocked evicts an entry whose grace has ended, or else sets the timer and returns false.
func (t *Table) freeSlotLocked(next *Entry) bool {
	victim, grace := t.ofMajorityLocked(0), t.grace
	if victim == nil {
		victim = t.lists[firstFlight][0]
	} else if victim.source != next.source {
		grace /= 3 // applications wait only 3 s for a handshake
	}
	if left := grace - time.Since(victim.since); left > 0 {
		t.timer = time.AfterFunc(left, func() {
			t.mu.Lock()
			defer t.unlock()
			t.grantLocked()
		})
		return false
	}
	victim.evictLocked()
	return true
}
