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
	"github.com/sluicemq/sluice/upstream"
)

// The size of a flight. Its first letter may be larger.
const (
	flightLetters = 128
	flightBytes   = 512 << 10
)

func (e *entry) source() string { return fmt.Sprintf("%s/%s/%d", e.Upstream, e.Topic, e.Queue) }

// deliver sends the letters of one upstream that are free to go, until ctx ends.
func (s *Store) deliver(ctx context.Context, name string) {
	for failures := 0; ctx.Err() == nil; {
		changed := s.changes()
		due, failed := s.releaseDue(name)
		unpack, err := s.unpack(ctx, name)
		failed = cmp.Or(err, failed)
		for _, e := range s.fronts(name) {
			failed = cmp.Or(s.fly(ctx, e), failed)
		}
		var again <-chan time.Time
		why := ""
		if failed == nil {
			failures = 0
		} else {
			again, why = time.After(upstream.Backoff{}.Delay(failures)), failed.Error()
			failures++
		}
		s.tally(name, func(u *UpstreamStatus) { u.LastError = why })
		select {
		case <-ctx.Done():
		case <-changed: // by a flight that got on, too
		case <-again:
		case <-due:
		case <-unpack:
		}
	}
}

// fronts returns a copy of one letter for each queue that has some to send.
func (s *Store) fronts(name string) map[string]entry {
	s.mu.RLock()
	defer s.mu.RUnlock()
	fronts := map[string]entry{}
	for e, state := range s.index.each {
		if state == Replaying && e.stage == waiting && e.Upstream == name {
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
//	a refused one has left it      that one is tried once more, in a new flight
//	the refused one is parked      the rest is sent, but for those that it blocks
func (s *Store) fly(ctx context.Context, front entry) error {
	letters, batch, err := s.board(ctx, &front)
	if err != nil || len(batch) == 0 {
		return err
	}
	accepted, sendErr := s.senderOf(letters)(ctx, front.Upstream, batch)

	s.disk.Lock()
	defer s.disk.Unlock()
	gone := func(e *entry) bool { return e.stage != waiting } // dropped meanwhile
	s.tally(front.Upstream, func(u *UpstreamStatus) { u.Replayed += int64(accepted) })
	if err := s.moveLocked(done, slices.DeleteFunc(letters[:accepted], gone)...); err != nil {
		return err
	}
	if accepted == len(batch) {
		delete(s.ledger.Flights, front.source())
		return nil
	}
	if rejected, ok := errors.AsType[*upstream.RejectedError](sendErr); ok && !gone(letters[accepted]) {
		if !rejected.NotBefore.IsZero() {
			return s.deferAgainLocked(letters[accepted], rejected.NotBefore)
		}
		return s.refuseAgainLocked(letters[accepted], rejected.Reason)
	}
	return cmp.Or(sendErr, upstream.ErrUnavailable)
}

// senderOf returns the function that sends a flight.
func (s *Store) senderOf(letters []*entry) func(context.Context, string, []message.Message) (int, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	held := func(e *entry) bool { return e.Refusals == 0 && (e.Line != "" || !e.Due.IsZero()) }
	if s.o.SendHeld != nil && slices.ContainsFunc(letters, held) {
		return s.o.SendHeld
	}
	return s.o.Send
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
		if state == Replaying && e.stage == waiting && e.queue() == front.queue() {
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
		if e.Line != "" && e.Refusals > 0 {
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

// refuseAgainLocked parks a letter of a flight.
func (s *Store) refuseAgainLocked(e *entry, reason string) error {
	if err := s.leaveFlightLocked(e); err != nil {
		return err
	}
	m, record, err := s.folder.read(e)
	if err != nil {
		return err
	}
	s.update(func() { e.refuse(reason) })
	_ = s.folder.write(e.header, e.stage, record) // on a full disk the file keeps its earlier reason
	s.o.Logger.Warn("the upstream refuses a replayed message; it stays a dead letter",
		"upstream", e.Upstream, "topic", e.Topic, "letter", e.ID, "reason", redact.Quote(e.Reason))
	return s.moveLocked(s.stageOfRefused(&m), e)
}
