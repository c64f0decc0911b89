package deadletters

import (
	"context"
	"errors"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/protocol/message"
)

// clockCheck is the longest sleep while a letter is deferred, since the wall clock may be set.
const clockCheck = time.Second

// Defer keeps a delayed message for an upstream that cannot delay it, and sends it at
// until. The message is durable on return. It blocks no key and gets no notice.
// Deferring it again changes nothing. m is not kept. Like Park it fails with ErrFull at the limits.
func (s *Store) Defer(ctx context.Context, upstream string, m *message.Message, until time.Time) error {
	s.disk.Lock()
	defer s.disk.Unlock()
	if s.index.judge(upstream, m, nil) == taken {
		return nil
	}
	defer s.wake()
	return s.takeLocked(ctx, upstream, m, nil, deferred, func(h *header) { h.deferUntil(until, m.Properties) })
}

func (h *header) deferUntil(until time.Time, properties []byte) {
	h.Due = until.UTC()
	_, relative := message.Property(properties, duetime.PropertyNotBefore)
	if relative {
		h.NotBefore = duetime.Mark(until)
	}
}

// due returns when a deferred letter is to be sent. Within a boot, no step of the wall clock changes a relative delay.
func (h *header) due() time.Time {
	if h.NotBefore == "" {
		return h.Due
	}
	end, sameBoot := duetime.MarkedEnd([]byte(h.NotBefore))
	if !sameBoot {
		return h.Due
	}
	return end
}

// releaseDue hands the due letters of an upstream to its courier. It returns a channel that fires
// when it should be called again, or nil if no letter of the upstream is deferred.
func (s *Store) releaseDue(upstream string) (<-chan time.Time, error) {
	due, wait := s.dueLetters(upstream)
	var err error
	if len(due) > 0 {
		s.disk.Lock()
		due, wait = s.dueLetters(upstream) // an operator may have dropped some
		err = s.moveLocked(waiting, due...)
		s.disk.Unlock()
	}
	if wait == 0 {
		return nil, err
	}
	return time.After(wait), err
}

// dueLetters returns the deferred letters of an upstream that are due, and how long to sleep
// before looking at the others; 0 if there are none.
func (s *Store) dueLetters(upstream string) (due []*entry, wait time.Duration) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	now := time.Now()
	for _, e := range s.index.letters {
		if e.stage != deferred || e.Upstream != upstream {
			continue
		}
		if left := e.due().Sub(now); left <= 0 {
			due = append(due, e)
		} else if wait == 0 || left < wait {
			wait = min(left, clockCheck)
		}
	}
	return due, wait
}

// deferAgainLocked defers a letter that was sent before its time: it was replayed by an operator,
// or the clock was set back. After a power cut in between it is sent and deferred once more.
func (s *Store) deferAgainLocked(e *entry, until time.Time) error {
	if !until.After(time.Now()) {
		return errors.New("a delayed message became due while it was being sent")
	}
	if err := s.leaveFlightLocked(e); err != nil {
		return err
	}
	_, record, err := s.folder.read(e)
	if err != nil {
		return err
	}
	v, err := message.ViewOf(record)
	if err != nil {
		return err
	}
	h := e.header
	h.Line, h.Key = "", ""
	h.deferUntil(until, v.Properties())
	if err := s.folder.write(h, e.stage, record); err != nil {
		return err
	}
	s.update(func() {
		e.header = h
		s.index.rebuild(s.index.done) // it no longer blocks its key
	})
	return s.moveLocked(deferred, e)
}
