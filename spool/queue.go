package spool

import (
	"fmt"
	"iter"

	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
)

// A Queue is one queue of a topic. Its offsets count messages from 0. Its methods may be called concurrently.
type Queue = consumequeue.Queue

// A Tail is the end of a queue as appends see it, which may be ahead of Queue.Max.
type Tail = commitlog.Tail

// A Watch waits for a queue to grow without a goroutine; see Queue.Watch.
type Watch = consumequeue.Watch

// Queue returns a queue of a topic, creating it if necessary. The pointer stays valid as long as the
// spool, even if the topic is deleted. A queue without messages exists only in memory.
func (s *Spool) Queue(topic string, id int32) *Queue { return s.queues.Queue(topic, id) }

// LookupQueue returns a queue, or nil. It does not allocate and keeps no reference to topic.
func (s *Spool) LookupQueue(topic []byte, id int32) *Queue { return s.queues.Lookup(topic, id) }

// CatchUp waits as Queue.Max does, but once for all queues. DispatchedMax then includes the messages that were
// acknowledged before the call.
func (s *Spool) CatchUp() { s.queues.Barrier.CatchUp() }

// MarkBatches marks each later batch in which the properties of a message match; see Queue.MarkedEnd.
// It replaces the function of an earlier call.
func (s *Spool) MarkBatches(match func(properties []byte) bool) { s.log.Mark.Store(&match) }

// Queues iterates over the queues that have had a message since their topic was created. It waits as Queue.Max does.
func (s *Spool) Queues() iter.Seq[*Queue] {
	return func(yield func(*Queue) bool) {
		s.CatchUp()
		for _, q := range s.queues.All() {
			if q.DispatchedMax() > 0 && !yield(q) {
				return
			}
		}
	}
}

// QueuesAfter returns the queues in the order of their creation, without the first known ones, and a
// channel that is closed when there are more. It includes queues without messages.
func (s *Spool) QueuesAfter(known int) ([]*Queue, <-chan struct{}) {
	return s.queues.QueuesAfter(known)
}

// LightQueues returns the number of light queues.
func (s *Spool) LightQueues() int { return s.queues.LightQueues() }

// DeleteTopic durably empties a topic's queues and removes their cursors. Their next offset is 0, and
// earlier messages are never read again, whatever happens to the queue files. It wakes all waiters.
func (s *Spool) DeleteTopic(name string) error {
	return s.DeleteUnusedTopic(name, func() bool { return false })
}

// DeleteUnusedTopic is DeleteTopic, but returns ErrInUse if inUse reports that somebody may append to
// the topic. inUse is called while no append runs, and must not call the spool.
func (s *Spool) DeleteUnusedTopic(name string, inUse func() bool) error {
	err := s.whileOpen(func() error {
		if s.o.Role == Follower {
			return ErrFollower
		}
		if found, err := s.queues.DeleteTopic(name, inUse); err != nil || !found {
			return err
		}
		return s.checkpoints.save()
	})
	if err != nil {
		return fmt.Errorf("delete topic %s: %w", name, err)
	}
	return nil
}

// DeletedBefore returns the log offset at which a topic was last deleted. It may return 0 once the log
// begins after that offset, and does for a topic that was never deleted.
func (s *Spool) DeletedBefore(topic string) int64 { return s.queues.DeletedAt(topic) }
