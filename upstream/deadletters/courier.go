package deadletters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/forward"
)

// The size of a flight. Its first letter may be larger.
const (
	flightLetters = 128
	flightBytes   = 512 << 10
)

func (e *entry) source() string { return fmt.Sprintf("%s/%s/%d", e.Upstream, e.Topic, e.Queue) }

// deliver sends the letters of one upstream that are free to go, until ctx ends.
func (s *Store) deliver(ctx context.Context, name string) {
	var schedule retries
	for failures := 0; ctx.Err() == nil; {
		changed := s.changes()
		due, failed := s.releaseDue(name)
		unpack, err := s.unpack(ctx, name)
		failed = cmp.Or(err, failed)
		trials, err := s.startRetries(name, &schedule)
		failed = cmp.Or(err, failed)
		for _, e := range s.fronts(name) {
			failed = cmp.Or(s.fly(ctx, e), failed)
		}
		var again <-chan time.Time
		why := ""
		if failed == nil {
			failures = 0
		} else {
			again, why = time.After(forward.Backoff{}.Delay(failures)), failed.Error()
			failures++
		}
		s.tally(name, func(u *UpstreamStatus) { u.LastError = why })
		select {
		case <-ctx.Done():
		case <-changed: // by a flight that got on, too
		case <-again:
		case <-due:
		case <-unpack:
		case <-trials:
		}
	}
}

// fronts returns a copy of one letter for each queue that has some to send.
func (s *Store) fronts(name string) map[string]entry {
	s.mu.RLock()
	defer s.mu.RUnlock()
	fronts := map[string]entry{}
	for e, state := range s.index.each {
		if e.goes(state) && e.Upstream == name {
			fronts[e.source()] = *e
		}
	}
	return fronts
}

// fly makes one attempt with the next letters of a queue. Step by step, and what a
// power cut after each leaves:
//
//	the flight is in the ledger    it is sent after the start
//	it is sent                     it is sent again, with the same sequences
//	accepted letters are done      the rest of it is sent
//	a refused one is rewritten     the rest of the flight is sent, that one without what is stored
//	it has left the flight         it is tried once more, in a new flight
//	the refused one is parked      the rest is sent, but for those that it blocks
func (s *Store) fly(ctx context.Context, front entry) error {
	letters, batch, err := s.board(ctx, &front)
	if err != nil || len(batch) == 0 {
		return err
	}
	accepted, sendErr := s.o.Send(ctx, front.Upstream, batch, s.attemptOf(letters))

	s.disk.Lock()
	defer s.disk.Unlock()
	gone := func(e *entry) bool { return !e.sendable() } // dropped meanwhile
	s.tally(front.Upstream, func(u *UpstreamStatus) { u.Replayed += int64(accepted) })
	delivered := slices.DeleteFunc(letters[:accepted], gone)
	if err := cmp.Or(s.noteDeliveredLocked(delivered), s.moveLocked(done, delivered...)); err != nil {
		return err
	}
	if accepted == len(batch) {
		delete(s.ledger.Flights, front.source())
		return nil
	}
	if rejected := forward.Rejection(sendErr); rejected != nil && !gone(letters[accepted]) {
		if !rejected.NotBefore.IsZero() {
			return s.deferAgainLocked(letters[accepted], rejected.NotBefore)
		}
		return s.refuseAgainLocked(ctx, letters[accepted], rejected)
	}
	return cmp.Or(sendErr, forward.ErrUnavailable)
}

// attemptOf returns the kind of a flight.
func (s *Store) attemptOf(letters []*entry) Attempt {
	s.mu.RLock()
	defer s.mu.RUnlock()
	held := func(e *entry) bool { return e.Refusals == 0 && (e.Line != "" || !e.Due.IsZero()) }
	if slices.ContainsFunc(letters, held) {
		return FirstAttempt
	}
	if !slices.ContainsFunc(letters, func(e *entry) bool { return e.retry != onTrial }) {
		return TrialAttempt
	}
	if slices.ContainsFunc(letters, func(e *entry) bool { return e.retry != notRetried || e.Refusals == 0 && !e.replayed }) {
		return RetryAttempt
	}
	return ReplayAttempt
}

// board returns what is left of a queue's flight, or else a new one.
func (s *Store) board(ctx context.Context, front *entry) (letters []*entry, batch []message.Message, err error) {
	s.disk.Lock()
	defer s.disk.Unlock()
	f, letters := s.planLocked(front)
	if len(letters) == 0 {
		return nil, nil, nil
	}
	if old := s.ledger.Flights[front.source()]; f != old {
		s.ledger.Flights[front.source()] = f
		if err := s.folder.withReserve(s.ledger.save); err != nil {
			delete(s.ledger.Flights, front.source())
			return nil, nil, fmt.Errorf("write down a replay: %w", err)
		}
	}
	for _, e := range letters {
		m, _, err := s.folder.read(e)
		if errors.Is(err, errDamaged) {
			return nil, nil, s.writeOffLocked(ctx, e)
		} else if err != nil {
			return nil, nil, err
		}
		m.QueueOffset = f.Sequence + int64(slices.Index(f.Letters, e.ID))
		batch = append(batch, m)
	}
	return letters, batch, nil
}

func (s *Store) planLocked(front *entry) (*flight, []*entry) {
	var ready []*entry
	for e, state := range s.index.each {
		if e.goes(state) && e.queue() == front.queue() {
			ready = append(ready, e)
		}
	}
	if old := s.ledger.Flights[front.source()]; old != nil {
		rest := slices.DeleteFunc(slices.Clone(ready), func(e *entry) bool { return !slices.Contains(old.Letters, e.ID) })
		if len(rest) > 0 {
			return old, rest
		}
	}
	f, bytes := &flight{Sequence: s.ledger.NextSequence}, int64(0)
	for i, e := range ready {
		if bytes += e.Bytes; i == flightLetters || i > 0 && bytes > flightBytes {
			break
		}
		f.Letters = append(f.Letters, e.ID)
		// An upstream may store what is behind a message that it refuses, and this one it has refused before.
		if (e.Line != "" && e.Refusals > 0) || e.retry == onTrial {
			break
		}
	}
	s.ledger.NextSequence += int64(len(f.Letters))
	return f, ready[:len(f.Letters)]
}

// leaveFlightLocked removes a rejected letter and those that it blocks from their flight.
// Once the others have been stored, their sequences would be taken for duplicates.
func (s *Store) leaveFlightLocked(e *entry) error {
	if f := s.ledger.Flights[e.source()]; f != nil {
		before := slices.Clone(f.Letters)
		for i, id := range f.Letters {
			if other := s.index.find(id); other == e || other != nil && e.Line != "" && other.Line == e.Line {
				f.Letters[i] = 0
			}
		}
		if err := s.folder.withReserve(s.ledger.save); err != nil {
			f.Letters = before
			return fmt.Errorf("write down a replay: %w", err)
		}
	}
	return nil
}

// refuseAgainLocked parks a letter of a flight, without the records that the upstream has now stored.
func (s *Store) refuseAgainLocked(ctx context.Context, e *entry, r *forward.RejectedError) error {
	m, record, err := s.folder.read(e)
	if err != nil {
		return err
	}
	if err := s.keepBadLocked(ctx, e.Upstream, &m, r); err != nil || !e.sendable() { // it may have given its place to those
		return err
	}
	h := e.header
	switch {
	case !r.Retry:
		h.RetryUntil = time.Time{}
	case h.Refusals == 0 && h.RetryUntil.IsZero():
		h.RetryUntil = s.retryUntil(&h)
	}
	h.refuse(r.Reason)
	if r.Content != nil {
		err = s.replaceContentLocked(e, h, r.Content.Of(&m))
	} else {
		unchanged := e.retry != notRetried && h.RetryUntil.Equal(e.RetryUntil)
		s.update(func() { e.header = h })
		if !unchanged {
			_ = s.folder.write(h, e.stage, record) // on a full disk the file keeps its earlier reason
		}
	}
	if err == nil {
		err = s.leaveFlightLocked(e)
	}
	if err != nil {
		return err
	}
	if e.retry == onTrial && r.Content != nil { // a part of it has passed
		err = s.retryAllLocked(e.queue())
	}
	if e.retry != notRetried {
		s.update(func() { e.retry = notRetried })
		s.wake()
		return err
	}
	s.o.Logger.Warn("the upstream refuses a replayed message; it stays a dead letter",
		"upstream", e.Upstream, "topic", e.Topic, "letter", e.ID, "reason", redact.Quote(e.Reason))
	return s.moveLocked(s.stageOfRefused(&m), e)
}

// replaceContentLocked gives a letter another message, durably. That may stand for later letters of its flight too.
func (s *Store) replaceContentLocked(e *entry, h header, m *message.Message) error {
	record, err := message.AppendRecord(nil, m, false)
	if err != nil {
		return err
	}
	h.Bytes, h.Sum = int64(len(record)), segment.Checksum(record)
	return s.rewriteLocked(e, h, record)
}

// rewriteLocked replaces the file of a letter.
func (s *Store) rewriteLocked(e *entry, h header, records []byte) error {
	err := s.folder.write(h, e.stage, records)
	if err != nil { // the file may have been replaced all the same
		if saved, _, _ := s.folder.header(e.ID, e.stage); saved.Sum != h.Sum {
			return err
		}
	}
	s.update(func() { s.index.replace(e, h) })
	return err
}
