package retention

import (
	"maps"
	"math"
	"time"

	"github.com/sluicemq/sluice/spool/internal/consumequeue"
)

// needs is a snapshot of what cursors and local consumers need, guarded by Manager.mu. A message that a cursor has
// passed stays needed until the next snapshot, which also starts its MaxAge.
type needs struct {
	consumers func() []Unread // may be nil
	replays   func() []Unread // likewise; they count as consumers

	cursors map[*consumequeue.Queue]int64  // the lowest of each queue
	unread  map[*consumequeue.Queue]Unread // the lowest of each queue, after what is waived
	floors  map[*consumequeue.Queue]int64  // the lower of both
	waived  map[*consumequeue.Queue]int64  // the log offset before which unread messages may go, during a shortage

	read     map[reader]int64 // how far each consumer has read; nil until they have been asked
	covered  int64            // the log offset before which unread knows the queue of each record
	freshFor time.Time        // until then, refreshNeeds takes no snapshot
}

// forget drops what a store that does not keep unread messages must not act on.
func (n *needs) forget() {
	n.unread, n.floors = nil, nil
	n.covered = 0
	n.freshFor = time.Time{}
}

// KeepFor sets the function that tells what local consumers have not read.
func (m *Manager) KeepFor(consumers func() []Unread) {
	m.Pause(func() { m.needs.consumers = consumers })
}

// KeepForReplays sets the function that tells what replays have yet to read.
func (m *Manager) KeepForReplays(replays func() []Unread) {
	m.Pause(func() { m.needs.replays = replays })
}

// tracksNeeds reports whether the store decides by its own cursors and consumers.
func (m *Manager) tracksNeeds() bool { return m.keeping.Load() && !m.follower() }

// floors returns the first needed offset of each queue that has one. It includes cursors that have been created or
// rewound since the snapshot. The caller holds mu.
func (m *Manager) floors() map[*consumequeue.Queue]int64 {
	floors := m.queues.Cursors().Floors()
	for q, at := range m.needs.floors {
		lower(floors, q, at)
	}
	return floors
}

func lower(floors map[*consumequeue.Queue]int64, q *consumequeue.Queue, to int64) {
	if floor, ok := floors[q]; !ok || to < floor {
		floors[q] = to
	}
}

// A snapshot that has taken longer than slowSnapshot serves the passes for snapshotReuse times as long.
const (
	slowSnapshot  = 10 * time.Millisecond
	snapshotReuse = 50
)

// refreshNeeds is updateNeeds for the work of every pass, of which it takes only a small share. The caller holds mu.
func (m *Manager) refreshNeeds() {
	if !time.Now().Before(m.needs.freshFor) {
		m.updateNeeds()
	}
}

// knowsReaders reports whether the snapshot has the readers of all records before a log offset. A topic's first message
// may have been dispatched after it. The caller holds mu.
func (m *Manager) knowsReaders(before int64) bool {
	n := &m.needs
	if !m.tracksNeeds() || n.consumers == nil && !m.o.Core {
		return true
	}
	if n.covered < before {
		m.updateNeeds()
	}
	return n.covered >= before
}

// updateNeeds takes a snapshot. The caller holds mu.
func (m *Manager) updateNeeds() {
	if !m.tracksNeeds() {
		return
	}
	n := &m.needs
	began := time.Now()
	m.askConsumers()
	cursors, passed := m.queues.Cursors().Floors(), int64(math.MaxInt64)
	for q, floor := range cursors {
		if was := max(n.cursors[q], q.StoredMin()); was < floor {
			passed = min(passed, m.logOffsetOf(q, was))
		}
	}
	m.ages.forwarded.Forget(passed)
	m.ages.forwarded.Mark(m.log.End())
	n.cursors, n.floors = cursors, maps.Clone(cursors)
	for q, u := range n.unread {
		lower(n.floors, q, u.From)
	}
	if took := time.Since(began); took > slowSnapshot {
		n.freshFor = began.Add(snapshotReuse * took)
	}
}

// logOffsetOf returns the log offset of a message, or that of the next one to be dispatched. After an error it is 0.
func (m *Manager) logOffsetOf(q *consumequeue.Queue, at int64) int64 {
	if dispatched := m.queues.Dispatched(); at >= q.DispatchedMax() {
		return dispatched
	}
	e, _ := m.queues.EntryAt(q, at)
	return e.LogOffset
}

// A backlogState tells a start whether cursors or consumers have moved since the ages were saved, and which ages that may affect.
type backlogState struct {
	From int64 `json:"from"` // the log offset of the oldest message that one has not passed
	Sum  int64 `json:"sum"`  // of the queues' lowest cursors, or of all consumers' offsets
}

// backlog describes the snapshot. A follower's is the zero value: it does not know what is forwarded when. The caller holds mu.
func (m *Manager) backlog() backlogState {
	if !m.tracksNeeds() {
		return backlogState{}
	}
	b := backlogState{From: m.queues.Dispatched()}
	for q, floor := range m.needs.cursors {
		b.From = min(b.From, m.logOffsetOf(q, max(floor, q.StoredMin())))
		if len(q.Cursors()) > 0 { // not a placeholder
			b.Sum += floor
		}
	}
	return b
}
