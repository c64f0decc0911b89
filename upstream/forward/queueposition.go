package forward

import (
	"math"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// This file keeps a source's position in a RocketMQ queue that takes plain sends, and in the one before.

// refersTo reports whether the position is one in the queue. The sequence of a message there is its
// queue offset plus one.
func (p *Position) refersTo(log LogID) bool {
	return p.Destination == log.Destination && p.Stream == log.Server
}

// addRequest adds the messages of one request, which are stored side by side and end at sequence.
func (p *Position) addRequest(ms []message.Message, sequence uint64) {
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
	p.addMark(m)
}

// join adds a source and its positions to the tails of its target and the former one. The caller owns the state.
func (t *Tails) join(s *State) {
	for _, in := range [...]QueuePosition{s.Former, s.positionInTarget()} {
		if p := DecodePosition(in.Offsets); p.Destination != 0 {
			log := LogID{in.Target, p.Destination, p.Stream}
			t.watch(log, s.Source, math.MaxInt)
			t.restore(log, p.Top(), time.UnixMilli(in.AckedAt), in.Addr)
		}
	}
}

func (n *Note) positionInTarget() QueuePosition {
	return QueuePosition{Target: n.Target, Addr: n.Addr, Offsets: n.Offsets, AckedAt: n.AckedAt}
}

// SetTarget records the queue that gets the next messages.
func (s *State) SetTarget(target protocol.MessageQueue) {
	if s.Target != target {
		s.leaveQueue()
		s.Target = target
	}
}

// leaveQueue ends the source's position in its target. It becomes the former one if it has any messages.
func (s *State) leaveQueue() {
	s.cutAtShortEnd()
	if p := DecodePosition(s.Offsets); p.Top() > 0 {
		s.Former = s.positionInTarget()
	}
	s.Offsets, s.Addr = "", ""
}

// EnterQueue points the source's position at the log of its target, which gets the messages from offset first on.
// It returns ErrRestart if the source must go back.
func (s *State) EnterQueue(log LogID, first int64) error {
	s.applyCuts(0)
	if p := DecodePosition(s.Offsets); s.LostTo == 0 && !p.refersTo(log) {
		s.leaveQueue()
		s.Offsets = (&Position{Destination: log.Destination, Stream: log.Server, Start: first}).Encode()
		s.SaveBeforeSend()
		s.ledger.tails.join(s)
	}
	return s.pendingLoss()
}

// NoteShortEnd precedes a send to a queue that seems to lack acknowledged messages from an offset on, although its broker may
// only be slow to count them. The response to the send shows which it is. Without one, the send may have refilled the queue,
// so the messages count as lost. The note is saved first, so that a power cut has the same effect.
func (s *State) NoteShortEnd(from int64) {
	s.ShortEnd = from + 1
	s.SaveBeforeSend()
}

// UnansweredInQueue records that a queue may have stored ms.
func (s *State) UnansweredInQueue(log LogID, ms []message.Message) {
	if s.ShortEnd > 0 {
		s.applyCuts(offsetAfter(ms))
	}
	s.ledger.tails.Unanswered(log, len(ms))
}

// cutAtShortEnd takes a short end that no response has explained for a loss.
func (s *State) cutAtShortEnd() {
	if s.ShortEnd == 0 {
		return
	}
	p := DecodePosition(s.Offsets)
	log := LogID{s.Target, p.Destination, p.Stream}
	tail := s.ledger.tails.Get(log)
	s.ledger.Observe(log, &tail, LogEnd{End: s.ShortEnd - 1, Contact: Contact{Addr: tail.Addr}})
	s.ShortEnd = 0
}

// StoredInQueue records that a queue has stored ms at the end that it has stated. before is its tail from before their
// request. It returns ErrRestart if the source must go back.
func (s *State) StoredInQueue(log LogID, before *Tail, stated LogEnd, ms []message.Message) error {
	if s.ledger.Observe(log, before, stated) {
		s.applyCuts(offsetAfter(ms))
	}
	end := stated.End + int64(len(ms))
	s.ledger.tails.acknowledged(log, end)
	if s.LostTo == 0 {
		p := DecodePosition(s.Offsets)
		p.addRequest(ms, uint64(end))
		s.Offsets, s.AckedAt, s.Addr = p.Encode(), time.Now().UnixMilli(), stated.Addr
	}
	return s.pendingLoss()
}

// cutQueues is applyCuts for the positions in queues.
func (s *State) cutQueues(cuts []cut, sent int64) {
	from := int64(math.MaxInt64)
	for _, c := range cuts {
		p := DecodePosition(s.Offsets)
		if p.refersTo(c.log) {
			from = min(from, p.Truncate(uint64(c.from)))
			s.Offsets = p.Encode()
		}
		if former := DecodePosition(s.Former.Offsets); former.refersTo(c.log) && former.Top() > uint64(c.from) {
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
	if s.ledger.Repairs() {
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
// the last successful save and before a crash. It may lock other sources, so the caller holds none of them.
func (s *State) recoverTail(queued func(*message.Message) bool) {
	count := s.ledger.tails.countSettled.Load()
	if s.tailRecovered || count == nil || queued == nil {
		return
	}
	s.tailRecovered = true
	s.applyCuts(0)
	p := DecodePosition(s.Offsets)
	from := max(s.Acked, p.Start)
	if p.Destination == 0 || s.Site.Broker != "" || s.LostTo > 0 || from >= s.ackedBound() {
		return
	}
	end := p.Top() + uint64((*count)(s.Source, from, s.ackedBound(), queued))
	s.ledger.tails.restore(LogID{s.Target, p.Destination, p.Stream}, end, time.UnixMilli(s.AckedAt), s.Addr)
}
