package upstream

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// A tailKey identifies an upstream queue whose offsets can be compared with each other.
type tailKey struct {
	queue       protocol.MessageQueue
	destination uint32 // hash of the cluster and the queue
	server      uint32 // hash of a sidecar's address; 0 for Apache, whose replicas share their offsets
}

func shortHash(text string) uint32 { return max(uint32(xxhash.Sum64String(text)), 1) }

func (s *RocketMQ) destinationOf(q protocol.MessageQueue) uint32 {
	return shortHash(fmt.Sprint(s.cluster, " ", q.Topic, " ", q.BrokerName, " ", q.QueueID))
}

// tailKey returns the key of a queue at a broker that has rejected a request for a cursor.
func (c *brokerConn) tailKey(q protocol.MessageQueue) tailKey {
	key := tailKey{queue: q, destination: c.s.destinationOf(q)}
	if !c.apache.Load() {
		key.server = shortHash(c.addr)
	}
	return key
}

// refersTo reports whether the position is one in the queue. The sequence of a message there is its
// queue offset plus one.
func (p *streamPosition) refersTo(key tailKey) bool {
	return p.destination == key.destination && p.stream == key.server
}

// addRequest adds the messages of one request, which are stored side by side and end at sequence.
func (p *streamPosition) addRequest(ms []message.Message, sequence uint64) {
	last := mark{end: p.start}
	if len(p.marks) > 0 {
		last = p.marks[len(p.marks)-1]
	}
	m := mark{end: offsetAfter(ms), sequence: sequence}
	if m.end <= last.end { // copies of messages that are already covered
		return
	}
	for i := len(ms) - 1; i >= 0 && ms[i].QueueOffset >= last.end && ms[i].QueueOffset == m.end-1-int64(m.run); i-- {
		m.run++
	}
	if len(p.marks) > 0 && m.end-int64(m.run) == last.end && m.sequence-m.run == last.sequence {
		m.run += last.run
		p.marks = p.marks[:len(p.marks)-1]
	}
	if p.marks = append(p.marks, m); len(p.marks) > maxMarks {
		p.thin()
	}
}

// A queueTail is what is known about the end of an upstream queue.
type queueTail struct {
	addr       string    // where the broker was last reached; empty if unknown
	end        int64     // upstream offset after the last acknowledged message of any source
	ackedAt    time.Time // when that message was acknowledged
	unanswered int64     // messages with an unknown outcome since then
	checkedAt  time.Time // when the broker last stated the end of the queue
	checkedIn  uint64    // brokerConn.period at that time; 0 if the queue must be checked again
	sources    []*deliveryState
}

// A cut says that a queue may have lost the messages from an upstream offset on.
type cut struct {
	key  tailKey
	from int64
}

// tailTable holds the tails of the queues that got plain sends. Several sources can share a queue, and
// the one that finds a loss cannot lock the others, so it leaves them a cut. mu is a leaf lock.
type tailTable struct {
	countSettled atomic.Pointer[func(Source, int64, int64, func(*message.Message) bool) int64] // see Ledger.UseCount

	mu      sync.Mutex
	tails   map[tailKey]*queueTail
	cuts    map[*deliveryState][]cut
	unsaved map[*deliveryState]struct{} // sources with a cut
}

// update calls change with the tail of a queue and mu held.
func (t *tailTable) update(key tailKey, change func(*queueTail)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.tails == nil {
		t.tails, t.cuts = map[tailKey]*queueTail{}, map[*deliveryState][]cut{}
	}
	if t.tails[key] == nil {
		t.tails[key] = new(queueTail)
	}
	change(t.tails[key])
}

func (t *tailTable) get(key tailKey) (tail queueTail) {
	t.update(key, func(current *queueTail) { tail = *current })
	return tail
}

// join adds a source and its positions to the tails of its target and the former one. The caller owns the state.
func (t *tailTable) join(s *deliveryState) {
	for _, in := range [...]QueuePosition{s.Former, s.positionIn(s.Target)} {
		p := decodePosition(in.Offsets)
		if p.destination == 0 {
			continue
		}
		t.update(tailKey{in.Target, p.destination, p.stream}, func(tail *queueTail) {
			if !slices.Contains(tail.sources, s) {
				tail.sources = append(tail.sources, s)
			}
			if top := int64(min(p.top(), math.MaxInt64)); top > tail.end {
				tail.end, tail.ackedAt, tail.addr = top, time.UnixMilli(in.AckedAt), in.Addr
			}
		})
	}
}

func (n *Note) positionIn(target protocol.MessageQueue) QueuePosition {
	return QueuePosition{Target: target, Addr: n.Addr, Offsets: n.Offsets, AckedAt: n.AckedAt}
}

// leaveQueue ends the source's position in a queue. It becomes the former one if it has any messages.
func (s *deliveryState) leaveQueue(target protocol.MessageQueue) {
	if p := decodePosition(s.Offsets); p.top() > 0 {
		s.Former = s.positionIn(target)
	}
	s.Offsets, s.Addr = "", ""
}

// deferSave leaves the note for Ledger.SavePositions, which precedes each save of the cursors.
func (s *deliveryState) deferSave() {
	n := s.Note
	n.Sent = max(n.Sent, s.savedSent)
	s.ledger.keeper.deferNote(n)
}

// cut records that a queue now ends at end, and that its messages from an offset on may be lost.
func (t *tailTable) cut(key tailKey, from, end int64) {
	t.update(key, func(tail *queueTail) {
		tail.end, tail.unanswered = end, 0
		for _, s := range tail.sources {
			t.cuts[s] = append(t.cuts[s], cut{key, from})
			t.markUnsavedLocked(s)
		}
	})
}

func (t *tailTable) takeCuts(s *deliveryState) []cut {
	t.mu.Lock()
	defer t.mu.Unlock()
	cuts := t.cuts[s]
	delete(t.cuts, s)
	return cuts
}

func (t *tailTable) hasCuts() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.cuts) > 0
}

func (t *tailTable) markUnsaved(s *deliveryState) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.markUnsavedLocked(s)
}

func (t *tailTable) markUnsavedLocked(s *deliveryState) {
	if t.unsaved == nil {
		t.unsaved = map[*deliveryState]struct{}{}
	}
	t.unsaved[s] = struct{}{}
}

func (t *tailTable) takeUnsaved() map[*deliveryState]struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	unsaved := t.unsaved
	t.unsaved = nil
	return unsaved
}

// applyCuts records the losses that its cuts mean for the source. The messages before offset
// sent have reached the broker, so a resend repeats them.
func (s *deliveryState) applyCuts(sent int64) {
	from := int64(math.MaxInt64)
	for _, c := range s.ledger.tails.takeCuts(s) {
		p := decodePosition(s.Offsets)
		if p.refersTo(c.key) {
			from = min(from, p.truncate(uint64(c.from)))
			s.Offsets = p.encode()
		}
		if former := decodePosition(s.Former.Offsets); former.refersTo(c.key) && former.top() > uint64(c.from) {
			from = min(from, former.truncate(uint64(c.from)))
			s.Former.Offsets = former.encode()
			p.start, p.marks = min(from, p.start), nil // all that follows goes to the current target again
			s.Offsets = p.encode()
		}
	}
	// After a crash of the sidecar, the note may lack the messages that were acknowledged last. A Sluice
	// broker that has taken over would discard what is sent again.
	if from >= max(s.Acked, s.inherited) || s.Site.Broker != "" {
		return
	}
	if s.ledger.onLoss.Load() != nil {
		s.Sent = max(s.Sent, sent)
	}
	s.lose(from)
}

// UseCount is like UseHistory, for brokers that take plain sends. countSettled returns the number of messages
// in [from, to) that the caller has passed as acknowledged for the source, and for which counts is true.
func (l *Ledger) UseCount(countSettled func(source Source, from, to int64, counts func(*message.Message) bool) int64) {
	l.tails.countSettled.Store(&countSettled)
}

// recoverTail adds to the tail of the source's queue, once, the messages that were acknowledged after
// the last successful save and before a crash. It may lock other sources, so the caller holds none of them, and no token.
func (s *deliveryState) recoverTail() {
	count := s.ledger.tails.countSettled.Load()
	if s.tailRecovered || count == nil {
		return
	}
	s.tailRecovered = true
	s.applyCuts(0)
	p := decodePosition(s.Offsets)
	from := max(s.Acked, p.start)
	if p.destination == 0 || s.Site.Broker != "" || s.LostTo > 0 || from >= s.inherited {
		return
	}
	var scratch plainRequest
	end := int64(p.top()) + (*count)(s.Source, from, s.inherited, func(m *message.Message) bool {
		found := scratch.copyProperties(m.Properties, true)
		return !found.level && !found.timer && !found.priority && !strings.HasPrefix(m.Topic, message.RetryPrefix)
	})
	s.ledger.tails.update(tailKey{s.Target, p.destination, p.stream}, func(t *queueTail) {
		if end > t.end {
			t.end, t.ackedAt, t.checkedIn = end, time.UnixMilli(s.AckedAt), 0
		}
	})
}

// savePositions applies the cuts of idle sources, and saves the notes whose positions have changed.
func (s *RocketMQ) savePositions() {
	s.ledger.keeper.flush()
	var notes []Note
	for state := range s.ledger.tails.takeUnsaved() {
		// The locks are held during the save, so that it cannot overwrite a newer one.
		if !state.mu.TryLock() {
			s.ledger.tails.markUnsaved(state)
			continue
		}
		defer state.mu.Unlock()
		state.applyCuts(0)
		n := state.Note
		n.Sent = max(n.Sent, state.savedSent)
		notes = append(notes, n)
	}
	s.ledger.keeper.KeepNotes(notes)
}
