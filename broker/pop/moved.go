package pop

import (
	"context"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
)

// movePoll is the pause between two questions about the older ranges of a moved queue.
const movePoll = 500 * time.Millisecond

// moves has the ordered groups that stand at the first message of a static topic's moved queue. Nothing is saved:
// a group that has acknowledged that message never waits again, and for the others the question is repeated.
type moves struct {
	mu      sync.Mutex
	waiting map[place]move
	added   wake.Signal
}

type move struct {
	wanted  time.Time // of the last pop
	drained bool      // the older ranges are acknowledged
}

// movedHere returns the ranges of a logical queue up to the one that begins at an offset of p, if that is not the first.
func (s *Service) movedHere(p place, offset int64) []protocol.LogicQueueMappingItem {
	if topic, ok := s.Topics.Get(p.topic); ok && topic.Mapping != nil {
		for _, items := range topic.Mapping.HostedQueues {
			for i, item := range items {
				if i > 0 && item.BrokerName == s.Broker && item.QueueID == p.queue && item.StartOffset == offset {
					return items[:i+1]
				}
			}
		}
	}
	return nil
}

// awaitsOlder reports whether an ordered group must not pop at an offset yet, because earlier messages of the
// logical queue may be unacknowledged. It does not wait for their brokers.
func (s *Service) awaitsOlder(p place, offset int64) bool {
	if s.Drained == nil || s.movedHere(p, offset) == nil {
		return false
	}
	s.moves.mu.Lock()
	defer s.moves.mu.Unlock()
	m := s.moves.waiting[p]
	m.wanted = time.Now()
	s.moves.waiting[p] = m
	s.moves.added.Notify()
	return !m.drained
}

// watchMoves checks the groups at moved queues until ctx ends.
func (s *Service) watchMoves(ctx context.Context) error {
	for s.moves.added.Wait(ctx) {
		var checks sync.WaitGroup
		s.moves.mu.Lock()
		for p, m := range s.moves.waiting {
			checks.Go(func() { s.checkMove(ctx, p, m.drained) })
		}
		s.moves.mu.Unlock()
		checks.Wait()
		wake.Sleep(ctx, movePoll)
	}
	return nil
}

// checkMove wakes a group's pops once the older ranges are drained, and forgets a group that has moved on or left.
func (s *Service) checkMove(ctx context.Context, p place, drained bool) {
	offset, _ := s.Offsets.Query(p.topic, p.group, p.queue)
	items := s.movedHere(p, max(offset, 0))
	if !drained && (items == nil || s.Drained(ctx, p.topic, p.group, items)) {
		drained = true
		defer s.freed(p)
	}
	s.moves.mu.Lock()
	defer s.moves.mu.Unlock()
	if wanted := s.moves.waiting[p].wanted; items != nil && time.Since(wanted) < s.MaxHold {
		s.moves.waiting[p] = move{wanted, drained}
		s.moves.added.Notify()
	} else {
		delete(s.moves.waiting, p)
	}
}
