package forward

import (
	"iter"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// A TailKey identifies an upstream queue whose offsets can be compared with each other.
type TailKey struct {
	Queue       protocol.MessageQueue
	Destination uint32 // hash of the cluster and the queue
	Server      uint32 // hash of a sidecar's address; 0 for Apache, whose replicas share their offsets
}

// RefersTo reports whether the position is one in the queue. The sequence of a message there is its
// queue offset plus one.
func (p *Position) RefersTo(key TailKey) bool {
	return p.Destination == key.Destination && p.Stream == key.Server
}

// AddRequest adds the messages of one request, which are stored side by side and end at sequence.
func (p *Position) AddRequest(ms []message.Message, sequence uint64) {
	last := Span{End: p.Start}
	if len(p.Marks) > 0 {
		last = p.Marks[len(p.Marks)-1]
	}
	m := Span{End: offsetAfter(ms), Sequence: sequence}
	if m.End <= last.End { // copies of messages that are already covered
		return
	}
	for i := len(ms) - 1; i >= 0 && ms[i].QueueOffset >= last.End && ms[i].QueueOffset == m.End-1-int64(m.Run); i-- {
		m.Run++
	}
	if len(p.Marks) > 0 && m.End-int64(m.Run) == last.End && m.Sequence-m.Run == last.Sequence {
		m.Run += last.Run
		p.Marks = p.Marks[:len(p.Marks)-1]
	}
	if p.Marks = append(p.Marks, m); len(p.Marks) > maxMarks {
		p.thin()
	}
}

// A Tail is what is known about the end of an upstream queue.
type Tail struct {
	Addr       string    // where the broker was last reached; empty if unknown
	End        int64     // upstream offset after the last acknowledged message of any source
	AckedAt    time.Time // when that message was acknowledged
	Unanswered int64     // messages with an unknown outcome since then
	CheckedAt  time.Time // when the broker last stated the end of the queue
	CheckedIn  uint64    // brokerConn.period at that time; 0 if the queue must be checked again
	Epoch      uint64    // the driver's epoch at that time; an idle queue is not checked again while that lasts
	Moved      bool      // the broker then lacked the topic
	sources    []*State
}

// A cut says that a queue may have lost the messages from an upstream offset on.
type cut struct {
	key  TailKey
	from int64
}

// Tails holds the tails of the queues that got plain sends. Several sources can share a queue, and
// the one that finds a loss cannot lock the others, so it leaves them a cut.
type Tails struct {
	countSettled atomic.Pointer[func(Source, int64, int64, func(*message.Message) bool) int64] // see Ledger.UseCount
	wake         wake.Signal                                                                   // notifies keepPositions of a cut

	mu    sync.Mutex
	tails map[TailKey]*Tail
	cuts  map[*State][]cut
}

// Update calls change with the tail of a queue and mu held.
func (t *Tails) Update(key TailKey, change func(*Tail)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.tails == nil {
		t.tails, t.cuts = map[TailKey]*Tail{}, map[*State][]cut{}
	}
	if t.tails[key] == nil {
		t.tails[key] = new(Tail)
	}
	change(t.tails[key])
}

// Get returns a copy of the tail of a queue.
func (t *Tails) Get(key TailKey) (tail Tail) {
	t.Update(key, func(current *Tail) { tail = *current })
	return tail
}

// Join adds a source and its positions to the tails of its target and the former one. The caller owns the state.
func (t *Tails) Join(s *State) {
	for _, in := range [...]QueuePosition{s.Former, s.positionIn(s.Target)} {
		p := DecodePosition(in.Offsets)
		if p.Destination == 0 {
			continue
		}
		t.Update(TailKey{in.Target, p.Destination, p.Stream}, func(tail *Tail) {
			if !slices.Contains(tail.sources, s) {
				tail.sources = append(tail.sources, s)
			}
			if top := int64(min(p.Top(), math.MaxInt64)); top > tail.End {
				tail.End, tail.AckedAt, tail.Addr, tail.Epoch = top, time.UnixMilli(in.AckedAt), in.Addr, 0
			}
		})
	}
}

func (n *Note) positionIn(target protocol.MessageQueue) QueuePosition {
	return QueuePosition{Target: target, Addr: n.Addr, Offsets: n.Offsets, AckedAt: n.AckedAt}
}

// LeaveQueue ends the source's position in a queue. It becomes the former one if it has any messages.
func (s *State) LeaveQueue(target protocol.MessageQueue) {
	if p := DecodePosition(s.Offsets); p.Top() > 0 {
		s.Former = s.positionIn(target)
	}
	s.Offsets, s.Addr = "", ""
}

// Cut records that a queue now ends at end, and that its messages from an offset on may be lost.
func (t *Tails) Cut(key TailKey, from, end int64) {
	t.Update(key, func(tail *Tail) {
		tail.End, tail.Unanswered = end, 0
		for _, s := range tail.sources {
			t.cuts[s] = append(t.cuts[s], cut{key, from})
		}
	})
	t.wake.Notify()
}

func (t *Tails) takeCuts(s *State) []cut {
	t.mu.Lock()
	defer t.mu.Unlock()
	cuts := t.cuts[s]
	delete(t.cuts, s)
	return cuts
}

// ApplyCuts records the losses that its cuts mean for the source. The messages before offset
// sent have reached the broker, so a resend repeats them.
func (s *State) ApplyCuts(sent int64) {
	from := int64(math.MaxInt64)
	for _, c := range s.ledger.tails.takeCuts(s) {
		p := DecodePosition(s.Offsets)
		if p.RefersTo(c.key) {
			from = min(from, p.Truncate(uint64(c.from)))
			s.Offsets = p.Encode()
		}
		if former := DecodePosition(s.Former.Offsets); former.RefersTo(c.key) && former.Top() > uint64(c.from) {
			from = min(from, former.Truncate(uint64(c.from)))
			s.Former.Offsets = former.Encode()
			p.Start, p.Marks = min(from, p.Start), nil // all that follows goes to the current target again
			s.Offsets = p.Encode()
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

// RecoverTail adds to the tail of the source's queue, once, the messages that were acknowledged after
// the last successful save and before a crash. It may lock other sources, so the caller holds none of them, and no token.
// queued reports whether a message is stored in the queue that it is sent to.
func (s *State) RecoverTail(queued func(*message.Message) bool) {
	count := s.ledger.tails.countSettled.Load()
	if s.tailRecovered || count == nil {
		return
	}
	s.tailRecovered = true
	s.ApplyCuts(0)
	p := DecodePosition(s.Offsets)
	from := max(s.Acked, p.Start)
	if p.Destination == 0 || s.Site.Broker != "" || s.LostTo > 0 || from >= s.inherited {
		return
	}
	end := int64(p.Top()) + (*count)(s.Source, from, s.inherited, queued)
	s.ledger.tails.Update(TailKey{s.Target, p.Destination, p.Stream}, func(t *Tail) {
		if end > t.End {
			t.End, t.AckedAt, t.CheckedIn, t.Epoch = end, time.UnixMilli(s.AckedAt), 0, 0
		}
	})
}

// AllSettled yields the settled tails in no order, with mu held. The caller must neither change nor keep them, and
// may take only leaf locks.
func (t *Tails) AllSettled() iter.Seq2[TailKey, *Tail] {
	return func(yield func(TailKey, *Tail) bool) {
		t.mu.Lock()
		defer t.mu.Unlock()
		for key, tail := range t.tails {
			if tail.Settled() && !yield(key, tail) {
				return
			}
		}
	}
}

// Settled reports whether the queue's maximum offset must have reached the tail's end.
func (t *Tail) Settled() bool { return t.End > 0 && time.Since(t.AckedAt) >= DispatchLag }

// DispatchLag is how long a queue's maximum offset may lag behind an acknowledgement. Brokers build
// their queues in the background.
const DispatchLag = 30 * time.Second

// applyIdleCuts applies the cuts of the sources that are not locked, and reports whether any remain.
func (t *Tails) applyIdleCuts() (remain bool) {
	t.mu.Lock()
	sources := slices.Collect(maps.Keys(t.cuts))
	t.mu.Unlock()
	for _, s := range sources {
		if s.TryLock() {
			s.ApplyCuts(0)
			s.Unlock()
		} else {
			remain = true
		}
	}
	return remain
}
