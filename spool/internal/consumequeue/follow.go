package consumequeue

import (
	"fmt"
	"maps"
	"time"

	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/seed"
)

// This file has what a follower's queues learn from the leader, and what the leader tells them.

func (s *Store) follower() bool { return s.log.Role() == commitlog.Follower }

func (s *Store) replicated() bool { return s.log.Role() != commitlog.Standalone }

// TombstoneVersion returns a number that grows with each new tombstone.
func (s *Store) TombstoneVersion() uint64 { return s.tombstoneVersion.Load() }

// Tombstones returns the log offset of each deleted topic's last deletion.
func (s *Store) Tombstones() map[string]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.tombstones.All())
}

// ApplyTombstone deletes the records of a topic before a log offset, and reports whether that was new.
// The steps are those of DeleteTopic, but the offset may lie beyond the log's end. A start then moves
// it back to the end, and the leader sends it again.
func (s *Store) ApplyTombstone(topic string, at int64) (applied bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at <= s.tombstoneHorizon() || at <= s.DeletedAt(topic) {
		return false, nil
	}
	tp := topicNamed(s, topic)
	var old []*Queue
	for _, q := range s.queuesOf(tp) {
		last, err := s.lastLogOffset(q)
		if err != nil {
			return false, err
		}
		if last < at {
			old = append(old, q)
		}
	}
	return true, s.buryLocked(tp, at, old, (*Queue).Wake)
}

// DropTombstones durably forgets that some topics were deleted. The next Open must rebuild the queues.
func (s *Store) DropTombstones(topics []string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tombstones.Drop(topics, s.tombstoneHorizon())
}

// Retained describes the records that the store has.
func (s *Store) Retained() seed.Retained {
	// The start is read first: a file of retained records exists before the start passes its range.
	r := seed.Retained{Start: s.log.CompleteFrom()}
	if len(s.log.Retained().Files()) == 0 {
		return r
	}
	for _, q := range s.All() {
		first := q.StoredMin()
		if first >= q.DispatchedMax() {
			continue
		}
		if e, err := s.EntryAt(q, first); err != nil || e.LogOffset < r.Start { // in doubt, the follower keeps it
			r.Floors = append(r.Floors, seed.Position{Topic: q.Topic(), Queue: q.id, Offset: first})
		}
	}
	return r
}

// RetainAs makes a follower's queues retain what the leader has, through placeholders that do not expire.
// No segment may be deleted during the call.
func (s *Store) RetainAs(leader seed.Retained) error {
	floors := make(map[*Queue]int64, len(leader.Floors))
	if leader.Start < s.log.CompleteFrom() { // a former leader has copied records that this one has in its log
		for _, q := range s.All() {
			at, err := s.FirstAtOrAfter(q, q.StoredMin(), leader.Start)
			if err != nil {
				return fmt.Errorf("%s queue %d: %w", q.Topic(), q.id, err)
			}
			floors[q] = at
		}
	}
	for _, p := range leader.Floors {
		floors[s.Queue(p.Topic, p.Queue)] = p.Offset
	}
	set := &s.cursors
	set.mu.Lock()
	defer set.mu.Unlock()
	set.placeholders = nil
	for q, at := range floors {
		set.addPlaceholder(q, "(leader)", at, time.Time{})
	}
	return nil
}
