package spool

import (
	"errors"
	"fmt"
)

// ErrNeedsSeed means that a follower no longer has what it needs to return to its leader's state. Only
// OpenSeeded can make it follow again.
var ErrNeedsSeed = errors.New("the follower needs a seed")

// OpenRewound opens a Follower whose log ends at end, which must be a record boundary, and moves the later
// records into the quarantine. It gives it a leader's tombstones; see ExtraTombstones for the arguments. If it
// has deleted a topic that the leader has not, it rebuilds the queues from the log. After a power cut, a second
// call completes the work.
//
// The error wraps ErrNeedsSeed, and nothing has changed, if end is before the log's start, or if a
// deletion must be undone and the log's beginning is gone, and with it part of that topic's state.
func OpenRewound(o Options, end int64, leader []Tombstone, leaderStart int64) (*Spool, error) {
	o.Role = Follower
	s, err := Open(o)
	if err != nil {
		return nil, err
	}
	if err := s.checkRewind(end, leader, leaderStart); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot rewind spool %s to %d: %w", o.Dir, end, err), s.Close())
	}
	if s, err = s.reopenTruncated(o, end); err != nil {
		return nil, err
	}
	if extra := s.ExtraTombstones(leader, leaderStart); len(extra) > 0 {
		if err := errors.Join(s.undoDeletions(extra), s.Close()); err != nil {
			return nil, fmt.Errorf("cannot restore deleted topics in spool %s: %w", o.Dir, err)
		}
		if s, err = Open(o); err != nil {
			return nil, err
		}
	}
	if err := s.ApplyTombstones(leader); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *Spool) checkRewind(end int64, leader []Tombstone, leaderStart int64) error {
	start := s.log.CompleteFrom()
	if end < start {
		return fmt.Errorf("%w: its log starts at %d: %w", ErrNeedsSeed, start, ErrNoBoundary)
	}
	if start == 0 {
		return nil
	}
	// The truncation moves later tombstones back to end, so the leader's cover them from there on.
	covered := make(map[string]bool)
	for _, t := range leader {
		covered[t.Topic] = t.Offset >= end
	}
	for _, topic := range s.ExtraTombstones(leader, leaderStart) {
		if !covered[topic] {
			return fmt.Errorf("%w: it has deleted topic %s, which the leader has not, and its log starts at %d", ErrNeedsSeed, topic, start)
		}
	}
	return nil
}

// undoDeletions makes the next Open restore some topics from the log. The spool must be closed afterwards
// without another checkpoint. The steps, and what a power cut after each leaves:
//
//	checkpoint asks for a rebuild   the topics stay deleted, and their tombstones are still extra
//	tombstones dropped              every Open rebuilds the queues, until one has saved a checkpoint
func (s *Spool) undoDeletions(topics []string) error {
	s.o.Logger.Warn("restoring topics that the leader has not deleted; rebuilding the queues", "topics", topics)
	s.checkpoints.requestRebuild()
	// Both slots, because the older one counts if the newer one is damaged.
	if err := errors.Join(s.checkpoints.save(), s.checkpoints.save()); err != nil {
		return err
	}
	return s.queues.DropTombstones(topics)
}
