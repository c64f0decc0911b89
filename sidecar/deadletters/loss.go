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
		loss := Loss{last.Upstream, last.Topic, last.Queue, last.end(), last.end(), 0}
		var run []*entry
		for _, e := range slices.Backward(letters) {
			if e.route() != last.route() || e.Queue != last.Queue || e.end() != loss.From {
				break
			}
			run, loss.From, loss.Bytes = append(run, e), e.Offset, loss.Bytes+e.Bytes
		}
		if err := s.o.Lost(ctx, loss); err != nil {
			return fmt.Errorf("record the gap that dead letter %d leaves: %w", last.ID, err)
		}
		if err := s.moveLocked(done, run...); err != nil {
			return fmt.Errorf("remove dead letter %d: %w", last.ID, err)
		}
		s.tally(last.Upstream, func(u *UpstreamStatus) { u.Dropped += loss.To - loss.From })
		letters = letters[:len(letters)-len(run)]
	}
	return nil
}

// writeOffLocked gives up a letter that cannot be read, and keeps its file.
func (s *Store) writeOffLocked(ctx context.Context, e *entry) error {
	s.setAsideLocked(e.ID, e.stage)
	return s.giveUpLocked(ctx, []*entry{e})
}
