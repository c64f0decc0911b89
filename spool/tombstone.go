package spool

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/segment"
)

// A Tombstone records the last deletion of a topic: its records before the log offset are in no queue.
type Tombstone struct {
	Topic  string `json:"topic"`
	Offset int64  `json:"offset"`
}

// TombstoneVersion returns a number that grows with each deletion of a topic. It costs one atomic load.
// A deletion shows here and in Tombstones before ReadRaw can return any later record.
func (s *Spool) TombstoneVersion() uint64 { return s.queues.TombstoneVersion() }

// Tombstones returns the tombstones, sorted by topic. One may be missing once the log begins after it.
// It does not wait for appends.
func (s *Spool) Tombstones() []Tombstone {
	offsets := s.queues.Tombstones()
	all := make([]Tombstone, 0, len(offsets))
	for _, topic := range slices.Sorted(maps.Keys(offsets)) {
		all = append(all, Tombstone{topic, offsets[topic]})
	}
	return all
}

// ApplyTombstones durably applies a leader's tombstones to a Follower, and ignores those that it has.
// An offset may lie before or after End. Opening the spool moves one that lies after it back to End, so
// the leader's tombstones must be applied again before the log continues.
func (s *Spool) ApplyTombstones(tombstones []Tombstone) error {
	if s.o.Role != Follower {
		return errors.New("cannot apply tombstones: the spool is not a follower")
	}
	for _, t := range tombstones {
		if !commitlog.ValidTopic(t.Topic) || t.Offset < 0 {
			return fmt.Errorf("invalid tombstone of topic %q at log offset %d", t.Topic, t.Offset)
		}
	}
	return s.whileOpen(func() error {
		changed := false
		for _, t := range tombstones {
			err := s.dir.WithBallast(func() error {
				applied, err := s.queues.ApplyTombstone(t.Topic, t.Offset)
				changed = changed || applied
				return err
			})
			if segment.NoSpace(err) {
				err = fmt.Errorf("%w: %w", ErrFull, err)
			}
			if err != nil {
				return fmt.Errorf("cannot delete topic %s: %w", t.Topic, err)
			}
		}
		if !changed {
			return nil
		}
		if err := s.checkpoints.save(); !segment.NoSpace(err) { // it only spares the next start a rebuild
			return err
		}
		return nil
	})
}

// ExtraTombstones returns the topics that this spool has deleted, and a leader has not or at a lower
// offset. It needs all of the leader's tombstones and the start of its log. OpenRewound undoes such deletions.
func (s *Spool) ExtraTombstones(leader []Tombstone, leaderStart int64) (topics []string) {
	offsets := make(map[string]int64, len(leader))
	for _, t := range leader {
		offsets[t.Topic] = t.Offset
	}
	for _, t := range s.Tombstones() {
		if t.Offset > offsets[t.Topic] && t.Offset >= leaderStart { // the leader may have dropped an earlier one
			topics = append(topics, t.Topic)
		}
	}
	return topics
}
