package deadletters

import (
	"context"
	"fmt"
	"slices"
)

// A Loss is the messages at the offsets [From, To) of a queue, which will not reach an upstream.
type Loss struct {
	Upstream, Topic string
	Queue           int32
	From, To, Bytes int64
}

// giveUpLocked accounts for letters before it removes them: a power cut in between
// leaves a gap record too many, never one too few. It begins with the newest, for a
// held letter that outlived the one that blocks it would be sent.
func (s *Store) giveUpLocked(ctx context.Context, letters []*entry) error {
	for len(letters) > 0 {
		last := letters[len(letters)-1]
		loss := Loss{last.Upstream, last.Topic, last.Queue, last.Offset + 1, last.Offset + 1, 0}
		var run []*entry
		for _, e := range slices.Backward(letters) {
			if e.queue() != last.queue() || e.Offset != loss.From-1 || e != last && e.More+last.More > 0 {
				break
			}
			run, loss.From, loss.Bytes = append(run, e), e.Offset, loss.Bytes+e.Bytes
		}
		losses := []Loss{loss}
		if last.More > 0 {
			losses = s.lossesOf(last)
		}
		for _, loss := range losses {
			if err := s.o.Lost(ctx, loss); err != nil {
				return fmt.Errorf("record the gap that dead letter %d leaves: %w", last.ID, err)
			}
		}
		if err := s.moveLocked(done, run...); err != nil {
			return fmt.Errorf("remove dead letter %d: %w", last.ID, err)
		}
		s.tally(last.Upstream, func(u *UpstreamStatus) { u.Dropped += int64(len(run) + last.More) })
		letters = letters[:len(letters)-len(run)]
	}
	return nil
}

// lossesOf returns the runs of offsets in a bundle, or its whole range if it cannot be read.
func (s *Store) lossesOf(e *entry) (losses []Loss) {
	_, records, err := s.folder.read(e)
	if err != nil {
		return []Loss{{e.Upstream, e.Topic, e.Queue, e.Offset, e.Last + 1, e.Bytes}}
	}
	for _, m := range messagesOf(records) {
		if len(losses) == 0 || losses[len(losses)-1].To != m.QueueOffset {
			losses = append(losses, Loss{Upstream: e.Upstream, Topic: e.Topic, Queue: e.Queue, From: m.QueueOffset})
		}
		loss := &losses[len(losses)-1]
		loss.To, loss.Bytes = m.QueueOffset+1, loss.Bytes+int64(m.StoreSize)
	}
	return losses
}

// writeOffLocked gives up a letter that cannot be read, and keeps its file.
func (s *Store) writeOffLocked(ctx context.Context, e *entry) error {
	s.setAsideLocked(e.ID, e.stage)
	return s.giveUpLocked(ctx, []*entry{e})
}
