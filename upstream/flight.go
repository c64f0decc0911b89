package upstream

import "sync/atomic"

// A slot tracks one message of a batch, whose content the sender does not keep.
type slot struct {
	offset      int64
	fingerprint int64
	sequence    uint64 // in the stream, if it is stored
	err         error  // why it is refused or stays unanswered
	outcome     outcome

	bareID     bool // published with its unique key as id
	tracked    bool // sequence belongs to the stream that is watched for losses
	remembered bool // the outcome is that of an earlier attempt
	retried    bool // it or a later message was published before
	firstCopy  bool // no earlier attempt can have stored it
}

type outcome uint8

const (
	unsent outcome = iota
	unanswered
	storedNew
	storedBefore // the stream knew the id
	refused
)

func (s *slot) stored() bool { return s.outcome == storedNew || s.outcome == storedBefore }

// A flight is a run of consecutive messages that are published together. Slot i has the reply number
// first+i, which no other publish on the connection ever gets, so a late or repeated acknowledgement
// cannot count for another message. Until done is closed, the connection's mutex guards the slots.
type flight struct {
	subject string
	slots   []slot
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
	for f.slots[f.oldest].outcome != unanswered {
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
			s.outcome, s.err = refused, a.err
			continue
		}
		s.outcome, s.sequence, s.tracked = storedNew, a.sequence-uint64(len(slots)-1-n), a.tracked
		if a.duplicate {
			s.outcome = storedBefore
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
