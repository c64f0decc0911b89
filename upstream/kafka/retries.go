package kafka

import (
	"maps"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// This file has what an idempotent producer remembers between requests. Forgetting it is always safe: the core then
// reports the messages that go again as possible duplicates.

const (
	// maxRetryBytes bounds the retries of all sources.
	maxRetryBytes = 64 << 20
	// sentMessageBytes is about what a retry takes for a message besides its record.
	sentMessageBytes = 64
)

// A session is the state of an idempotent producer. The ledger keeps it, so it outlasts a reload.
type session struct {
	destination string
	losses      uint64 // see forward.Tails.Losses
	handovers   uint64 // see forward.Ledger.Handovers
	sequences   sequences

	mu      sync.Mutex
	retries map[forward.Source]*retry
	bytes   int // of the retries
}

// A retry has the results of a source's failed requests. The source's State guards it.
type retry struct {
	epoch      string
	messages   map[int64]sentMessage // by offset
	unanswered []*batch
	bytes      int // as counted by the session, whose mu guards it
}

type sentMessage struct {
	fingerprint int64
	status      forward.Status
}

// session returns the current session. A cluster that has lost records needs a new one: its responses no longer hold,
// and it may give out the same producer ids again. So does a ledger that has inherited sources: another may have sent their retries.
func (d *Driver) session() *session {
	d.mu.Lock()
	defer d.mu.Unlock()
	s, _ := d.Ledger().DriverState.Load().(*session)
	losses, handovers := d.Ledger().Tails().Losses(), d.Ledger().Handovers()
	if s == nil || s.destination != d.destination || s.losses != losses || s.handovers != handovers {
		given := new(sync.Map)
		if s != nil && s.destination == d.destination {
			given = s.sequences.given
		}
		s = &session{
			destination: d.destination, losses: losses, handovers: handovers,
			sequences: sequences{given: given}, retries: map[forward.Source]*retry{},
		}
		d.Ledger().DriverState.Store(s)
	}
	return s
}

// retryOf returns the retry of a source from an offset on, which may be empty.
func (s *session) retryOf(st *forward.State, from int64) *retry {
	s.mu.Lock()
	r := s.retries[st.Source]
	s.mu.Unlock()
	if r == nil || r.epoch != st.Epoch {
		r = &retry{epoch: st.Epoch, messages: map[int64]sentMessage{}}
	}
	s.keep(st.Source, r, from)
	return r
}

// keep stores a source's retry without the messages before an offset, and drops others if it needs their space.
func (s *session) keep(source forward.Source, r *retry, from int64) {
	maps.DeleteFunc(r.messages, func(offset int64, _ sentMessage) bool { return offset < from })
	r.unanswered = slices.DeleteFunc(r.unanswered, func(b *batch) bool { return b.lastOffset() < from })
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropLocked(source)
	r.bytes = len(r.messages) * sentMessageBytes
	for _, b := range r.unanswered {
		r.bytes += len(b.records)
	}
	for other := range s.retries {
		if s.bytes+r.bytes <= maxRetryBytes {
			break
		}
		s.dropLocked(other)
	}
	if r.bytes > 0 {
		s.retries[source], s.bytes = r, s.bytes+r.bytes
	}
}

func (s *session) dropLocked(source forward.Source) {
	if r := s.retries[source]; r != nil {
		s.bytes -= r.bytes
		delete(s.retries, source)
	}
}

// recall tells the core which messages are stored, and that the retry's others will not be stored twice.
func (r *retry) recall(ms []message.Message, slots []forward.Slot) {
	for i := range slots {
		slot := &slots[i]
		if sent, ok := r.messages[slot.Offset]; ok && sent.fingerprint == cargo.Fingerprint(&ms[i]) {
			slot.FirstCopy, slot.Remembered = true, sent.status == forward.Stored
		}
		slot.Status = forward.Unsent
		if slot.Remembered {
			slot.Status = forward.Stored
		}
	}
}
