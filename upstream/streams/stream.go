package streams

import (
	"fmt"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/cluster/deletion"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/protocol"
)

// A Stream is the topics that share a policy and its limits. It stays the same value for as long
// as its name is configured.
type Stream struct {
	policy atomic.Pointer[Policy]
	// references is nil without OnChange. It is replaced under all of Table.work, fence and mu.
	references *references

	// Guarded by Table.mu.
	held, coming amount    // the sums over its accounts
	oldest       clock.Age // as the keeper saw it last
	refusing     bool      // the last send found no room, and none has come since
	room         signal

	accepted              amount
	rejected, unconfirmed int64
	unchanged             int64
	obstacles             obstacles // a copy, so that the status does not wait for an append
}

// Policy returns what counts now, with the defaults filled in. It must not be changed.
func (s *Stream) Policy() *Policy { return s.policy.Load() }

// An amount is some messages and the bytes of their records.
type amount struct{ messages, bytes int64 }

func (a amount) plus(b amount) amount  { return amount{a.messages + b.messages, a.bytes + b.bytes} }
func (a amount) minus(b amount) amount { return amount{a.messages - b.messages, a.bytes - b.bytes} }

func (p *Policy) fits(a amount) bool {
	return a.bytes <= p.MaxBytes && (p.MaxMessages == 0 || a.messages <= p.MaxMessages)
}

func (s *Stream) takesLocked(more amount) bool {
	p := s.Policy()
	return p.WhenFull == DropOldest || p.fits(s.held.plus(s.coming).plus(more)) && !s.overdueLocked()
}

func (s *Stream) overdueLocked() bool {
	most := s.Policy().MaxAge
	return most > 0 && s.held.messages > 0 && s.oldest.Certain >= most
}

// refusalLocked says why the stream does not take more.
func (s *Stream) refusalLocked(more amount) error {
	p := s.Policy()
	limit := fmt.Sprintf("max_bytes is %d", p.MaxBytes)
	if p.MaxBytes == deletion.Unlimited {
		limit = "no max_bytes"
	}
	if p.MaxMessages > 0 {
		limit += fmt.Sprintf(", max_messages %d", p.MaxMessages)
	}
	if !p.fits(more) {
		return protocol.Errorf(protocol.MessageIllegal, "%d messages of %d bytes are more than stream %s ever holds (%s); send less at once",
			more.messages, more.bytes, p.Name, limit)
	}
	if s.overdueLocked() {
		limit = fmt.Sprintf("the oldest has waited longer than max_age, %v", p.MaxAge)
	}
	return protocol.Errorf(protocol.ServiceNotAvailable,
		"service not available now. stream %s is full with %d messages of %d bytes (%s); sends resume when they have been delivered",
		p.Name, s.held.messages, s.held.bytes, limit)
}

func (s *Stream) relievedLocked() {
	s.refusing = false
	s.room.raise()
}
