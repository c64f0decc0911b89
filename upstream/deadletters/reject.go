package deadletters

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A leftover is what a server has called bad in a request of which it has stored the rest. Leftovers have half of the
// store as their share, so that frequent ones leave space for the letters that stand for undelivered messages.

// Park keeps a message that an upstream refuses for good, in the form that the rejection names; it is durable on return.
// Parking it again changes nothing. With a key that is not nil, Hold from now on takes the later messages of the same
// queue and key. Neither m nor key is kept. A leftover that may be discarded becomes a gap record if it has no space, and
// so never fails with ErrFull.
func (s *Store) Park(ctx context.Context, upstream string, m *message.Message, key []byte, r *forward.RejectedError) error {
	s.disk.Lock()
	defer s.disk.Unlock()
	defer s.wake()
	return s.rejectLocked(ctx, upstream, m, key, r)
}

func (s *Store) rejectLocked(ctx context.Context, upstream string, m *message.Message, key []byte, r *forward.RejectedError) error {
	if s.index.judge(upstream, m, key) == taken {
		return nil
	}
	if err := s.keepBadLocked(ctx, upstream, m, r); err != nil {
		return err
	}
	m = r.Content.Of(m)
	discardable := r.Discardable && key == nil
	if discardable && !s.hasLeftoverSpace(int64(len(m.Body))) {
		return s.discardLocked(ctx, upstream, m)
	}
	wasFull := s.full
	err := s.takeLocked(ctx, upstream, m, key, s.stageOfRefused(m), func(h *header) {
		h.refuse(r.Reason)
		h.Leftover = r.Final
		if r.Retry {
			h.RetryUntil = s.retryUntil(h)
		}
	})
	if discardable && (errors.Is(err, ErrFull) || segment.NoSpace(err)) {
		s.update(func() { s.full = wasFull })
		return s.discardLocked(ctx, upstream, m)
	}
	return err
}

// keepBadLocked makes a letter of the bad records of a message whose other records become a letter too. It comes first and has
// an origin of its own, so after a power cut in between the lane brings the message again.
func (s *Store) keepBadLocked(ctx context.Context, upstream string, m *message.Message, r *forward.RejectedError) error {
	if r.Bad == nil {
		return nil
	}
	part := *m
	part.BodyCRC = crc32.ChecksumIEEE(r.Bad.Content.Body)
	return s.rejectLocked(ctx, upstream, &part, nil, r.Bad)
}

func (s *Store) discardLocked(ctx context.Context, upstream string, m *message.Message) error {
	loss := Loss{Upstream: upstream, Topic: m.Topic, Queue: m.QueueID, From: m.QueueOffset, To: m.QueueOffset + 1, Bytes: int64(len(m.Body))}
	if err := s.o.Lost(ctx, loss); err != nil {
		return fmt.Errorf("cannot record the gap of a leftover that has no space: %w", err)
	}
	s.tally(upstream, func(u *UpstreamStatus) { u.Dropped++ })
	return nil
}

// HasLeftoverSpace reports whether leftovers take less than their share. It never waits for the disk.
func (s *Store) HasLeftoverSpace() bool { return s.hasLeftoverSpace(0) }

func (s *Store) hasLeftoverSpace(bytes int64) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return !s.full && s.index.leftovers < (s.settings.MaxMessages+1)/2 && s.index.leftoverBytes+bytes < s.settings.MaxBytes/2
}
