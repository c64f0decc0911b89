package jetstream

import (
	"sync/atomic"

	"github.com/sluicemq/sluice/upstream/forward"
)

// A flight is a run of consecutive messages that are published together. Slot i has the reply number
// first+i, which no other publish on the connection ever gets, so a late or repeated acknowledgement
// cannot count for another message. Until done is closed, the connection's mutex guards the slots.
type flight struct {
	subject string
	slots   []forward.Slot
	batchID string       // of an atomic batch, in which only the last message is answered
	failed  *atomic.Bool // set when a message is not stored; publishing then stops
	// covered means that the stream is known to take the subject. Answers of other streams, which
	// exist across leaf nodes, are then ignored.
	covered    bool
	generation uint64

	first     uint64
	floor     uint64 // highest sequence that was acknowledged before the flight began
	open      bool   // more messages may be published
	pending   int    // published and unanswered messages
	oldest    int    // no slot before this one is unanswered
	metered   []int  // request sizes that are registered with the meter
	heard     bool   // an answer has come since the last watchdog tick
	idleTicks int
	finished  bool
	done      chan struct{}
}

// oldestUnanswered returns the index of the first slot that awaits an answer, or -1.
func (f *flight) oldestUnanswered() int {
	if f.pending == 0 {
		return -1
	}
	for f.slots[f.oldest].Status != forward.Unknown {
		f.oldest++
	}
	return f.oldest
}

// record sets the outcome of slot i, or of all messages of an atomic batch.
func (f *flight) record(i int, a ack) (answered int) {
	slots := f.slots[i : i+1]
	if f.batchID != "" {
		slots = f.slots[:f.pending]
	}
	for n := range slots {
		s := &slots[n]
		if a.err != nil {
			s.Status, s.Err = forward.Refused, a.err
			continue
		}
		s.Status, s.Sequence, s.Tracked = forward.Stored, a.sequence-uint64(len(slots)-1-n), a.tracked
		if a.duplicate {
			s.Status = forward.Duplicate
		}
	}
	if a.err != nil {
		f.failed.Store(true)
	}
	f.pending -= len(slots)
	f.heard = true
	return len(slots)
}

func (f *flight) isDone() bool {
	select {
	case <-f.done:
		return true
	default:
		return false
	}
}
