package retention

import (
	"math"

	"github.com/sluicemq/sluice/spool/internal/consumequeue"
)

// This file follows the consumers, which keep their offsets outside the spool. Its functions are called with Manager.mu held.

// Unread says from which offset on a local consumer has not read a queue.
type Unread struct {
	Topic string
	Queue int32
	From  int64
	Rank  int // messages of a higher rank are deleted later
	// Reader tells the consumers of a queue apart.
	Reader string
	// Skipped is how many messages just before From the consumer does not need although it has not read them.
	// Only reading starts their MaxAge again.
	Skipped int64
}

// A reader is one consumer of one queue.
type reader struct {
	queue *consumequeue.Queue
	name  string
}

// askConsumers updates the consumers' part of the snapshot, and starts the MaxAge of what they have read since the last one.
func (m *Manager) askConsumers() {
	n := &m.needs
	if n.consumers == nil {
		return
	}
	defer m.ages.consumed.Mark(m.log.End())
	if m.log.Begin() == m.segments.Last().Base() { // there is nothing to delete, and so no need to know what is read when
		n.unread, n.read = nil, map[reader]int64{}
		n.covered = m.log.Begin()
		m.ages.consumed.Forget(0)
		return
	}
	n.covered = m.queues.Dispatched()
	n.unread = make(map[*consumequeue.Queue]Unread, len(n.unread))
	read := make(map[reader]int64, len(n.read))
	all := n.consumers()
	if n.replays != nil {
		all = append(all, n.replays()...)
	}
	for _, u := range all {
		if q := m.queues.Lookup([]byte(u.Topic), u.Queue); q != nil {
			read[reader{q, u.Reader}] = u.From - u.Skipped
			m.addUnread(q, u)
		}
	}
	m.restartAges(read)
}

// addUnread lowers what is unread in a queue to u, less what is waived.
func (m *Manager) addUnread(q *consumequeue.Queue, u Unread) {
	n := &m.needs
	m.queues.Cursors().DropPlaceholder(q) // the consumer explains the queue's retained records
	u.From = max(u.From, q.Min())
	if before, ok := n.waived[q]; ok {
		u.From, _ = m.queues.FirstAtOrAfter(q, u.From, before) // an unreadable queue loses nothing
	}
	if other, ok := n.unread[q]; !ok || u.From < other.From {
		n.unread[q] = u
	}
}

// restartAges replaces the consumers' offsets. It forgets the ages from the first message on that one has read since,
// or has left behind by ending.
func (m *Manager) restartAges(read map[reader]int64) {
	n := &m.needs
	before := n.read
	n.read = read
	if before == nil {
		if saved := m.ages.unreadAtOpen; m.unreadState().Sum != saved.Sum { // any of it may have been read just before a crash
			m.ages.consumed.Forget(saved.From)
		}
		return
	}
	passed := map[*consumequeue.Queue]int64{}
	for r, was := range before {
		if now, stays := read[r]; !stays || now > max(was, r.queue.Min()) {
			lower(passed, r.queue, was)
		}
	}
	m.ages.consumed.Forget(m.oldestOf(passed))
}

// oldestOf returns the log offset of the oldest readable message at or after the given offsets, or math.MaxInt64.
func (m *Manager) oldestOf(offsets map[*consumequeue.Queue]int64) int64 {
	oldest := int64(math.MaxInt64)
	for q, at := range offsets {
		oldest = min(oldest, m.logOffsetOf(q, max(at, q.Min())))
	}
	return oldest
}

// unreadState describes the consumers in the snapshot. It is the zero value if the store does not follow them.
func (m *Manager) unreadState() (state backlogState) {
	switch {
	case !m.tracksNeeds():
		return backlogState{}
	case m.needs.read == nil:
		return m.ages.unreadAtOpen
	}
	lowest := map[*consumequeue.Queue]int64{}
	for r, at := range m.needs.read {
		lower(lowest, r.queue, at)
		state.Sum += at
	}
	state.From = min(m.oldestOf(lowest), m.needs.covered)
	return state
}
