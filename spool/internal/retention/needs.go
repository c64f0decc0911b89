package retention

import (
	"maps"
	"math"

	"github.com/sluicemq/sluice/spool/internal/consumequeue"
)

// Unread says from which offset on a local consumer has not read a queue.
type Unread struct {
	Topic string
	Queue int32
	From  int64
	Rank  int // messages of a higher rank are deleted later
}

// needs is a snapshot of what cursors and local consumers need, guarded by Manager.mu. A message that a cursor has
// passed stays needed until the next snapshot, which also starts its MaxAge.
type needs struct {
	consumers func() []Unread // may be nil

	cursors map[*consumequeue.Queue]int64  // the lowest of each queue
	unread  map[*consumequeue.Queue]Unread // the lowest of each queue, after what is waived
	floors  map[*consumequeue.Queue]int64  // the lower of both
	waived  map[*consumequeue.Queue]int64  // the log offset before which unread messages may go, during a shortage
}

// KeepFor sets the function that tells what local consumers have not read.
func (m *Manager) KeepFor(consumers func() []Unread) {
	m.Pause(func() { m.needs.consumers = consumers })
}

// tracksNeeds reports whether the store decides by its own cursors and consumers.
func (m *Manager) tracksNeeds() bool { return m.o.KeepUnread && !m.follower() }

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

// updateNeeds takes a snapshot. The caller holds mu.
func (m *Manager) updateNeeds() {
	if !m.tracksNeeds() {
		return
	}
	n := &m.needs
	n.unread = m.askConsumers()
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
}

func (m *Manager) askConsumers() map[*consumequeue.Queue]Unread {
	if m.needs.consumers == nil || m.log.Begin() == m.segments.Last().Base() { // there is nothing to delete
		return nil
	}
	unread := make(map[*consumequeue.Queue]Unread)
	for _, u := range m.needs.consumers() {
		q := m.queues.Lookup([]byte(u.Topic), u.Queue)
		if q == nil {
			continue
		}
		m.queues.Cursors().DropPlaceholder(q) // the consumer explains the queue's retained records
		u.From = max(u.From, q.Min())
		if before, ok := m.needs.waived[q]; ok {
			u.From, _ = m.queues.FirstAtOrAfter(q, u.From, before) // an unreadable queue loses nothing
		}
		if other, ok := unread[q]; !ok || u.From < other.From {
			unread[q] = u
		}
	}
	return unread
}

// logOffsetOf returns the log offset of a message, or that of the next one to be dispatched. After an error it is 0.
func (m *Manager) logOffsetOf(q *consumequeue.Queue, at int64) int64 {
	if dispatched := m.queues.Dispatched(); at >= q.Max() {
		return dispatched
	}
	e, _ := m.queues.EntryAt(q, at)
	return e.LogOffset
}

// A backlogState tells a start whether cursors have moved since the ages were saved, and which ages that may affect.
type backlogState struct {
	From int64 `json:"from"` // the log offset of the oldest message that a cursor retains
	Sum  int64 `json:"sum"`  // of the queues' lowest cursors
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
