package spool

import (
	"context"
	"fmt"
	"iter"
	"unsafe"

	"github.com/sluicemq/sluice/spool/internal/consumequeue"
)

// A Queue is one queue of a topic. Its offsets count messages from 0. Its methods may be called concurrently.
type Queue consumequeue.Queue

func (q *Queue) inner() *consumequeue.Queue { return (*consumequeue.Queue)(q) }

// A handle is a facade type, or the internal type that it is defined as.
type handle interface {
	Queue | consumequeue.Queue | Cursor | consumequeue.Cursor
}

// convertAll converts a slice of pointers between a facade type and its internal type without copying it.
func convertAll[To, From handle](list []*From) []*To {
	return unsafe.Slice((**To)(unsafe.Pointer(unsafe.SliceData(list))), len(list))
}

// A Tail is the end of a queue as appends see it. It is ahead of the queue's maximum offset while
// messages are being committed. It is not updated for light queues or by raw appends.
type Tail struct {
	Next  int64 // offset of the next message
	Bytes int64 // of the records appended since the spool was opened or the topic was deleted
}

// A Watch waits for a queue to grow without a goroutine. The zero value with its field Grown set is
// ready. It must not be copied while it waits, and may be reused afterwards.
//
// Grown is called once for each Queue.Watch that returned true, unless Unwatch comes first. It blocks
// dispatch, so it must only start work, and must not call the queue.
type Watch consumequeue.Watch

// Postpone makes w go on waiting, without a call of Grown, whenever postpone returns true. Call it before w first waits.
func (w *Watch) Postpone(postpone func() bool) { (*consumequeue.Watch)(w).Postpone(postpone) }

// Topic returns the name of the queue's topic.
func (q *Queue) Topic() string { return q.inner().Topic() }

// ID returns the queue's number within its topic.
func (q *Queue) ID() int32 { return q.inner().ID() }

// Min returns the smallest readable offset, or Max if there is none.
func (q *Queue) Min() int64 { return q.inner().Min() }

// StoredMin is Min including hidden messages, so that only a deletion raises it.
func (q *Queue) StoredMin() int64 { return q.inner().StoredMin() }

// Max returns the offset after the newest readable message. A message is readable once WaitDurable has returned nil
// for it: Max, and every read that reaches the queue's end, waits for its dispatch. If that takes a second, as on a
// full or stalled disk, they see only the dispatched messages, without waiting again, until dispatch has caught up.
func (q *Queue) Max() int64 { return q.inner().CommittedMax() }

// DispatchedMax returns the offset after the newest dispatched message. Unlike Max it never waits, so on a busy queue
// it may lack acknowledged messages. It is for sends, watchers of a queue, and loops over all queues; see Spool.CatchUp.
func (q *Queue) DispatchedMax() int64 { return q.inner().DispatchedMax() }

// Clamp returns min(offset, q.Max()). It waits only if offset is beyond DispatchedMax.
func (q *Queue) Clamp(offset int64) int64 {
	if offset <= q.DispatchedMax() {
		return offset
	}
	return min(offset, q.Max())
}

// MarkedEnd returns the offset after the newest message in a batch that Spool.MarkBatches has matched.
// It may be beyond DispatchedMax.
func (q *Queue) MarkedEnd() int64 { return q.inner().Target().MarkedEnd.Load() }

// Tail returns the queue's end without waiting for a running append.
func (q *Queue) Tail() Tail { return Tail(q.inner().Target().Tail()) }

// Wait returns nil once Max is above offset or the topic has been deleted, or else ctx's error.
func (q *Queue) Wait(ctx context.Context, offset int64) error { return q.inner().Wait(ctx, offset) }

// Watch makes w wait until there is a message at offset, which is the Next of a Read, or the topic is
// deleted. If that is already so, it returns false and w does not wait.
func (q *Queue) Watch(offset int64, w *Watch) bool {
	return q.inner().Watch(offset, (*consumequeue.Watch)(w))
}

// Unwatch ends the wait of w. It returns false if Grown has been or is about to be called.
func (q *Queue) Unwatch(w *Watch) bool { return q.inner().Unwatch((*consumequeue.Watch)(w)) }

// Call wakes all watches as if the queue had grown.
func (q *Queue) Call() { q.inner().Wake() }

// Queue returns a queue of a topic, creating it if necessary. The pointer stays valid as long as the
// spool, even if the topic is deleted. A queue without messages exists only in memory.
func (s *Spool) Queue(topic string, id int32) *Queue { return (*Queue)(s.queues.Queue(topic, id)) }

// LookupQueue returns a queue, or nil. It does not allocate and keeps no reference to topic.
func (s *Spool) LookupQueue(topic []byte, id int32) *Queue {
	return (*Queue)(s.queues.Lookup(topic, id))
}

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
			if q.DispatchedMax() > 0 && !yield((*Queue)(q)) {
				return
			}
		}
	}
}

// QueuesAfter returns the queues in the order of their creation, without the first known ones, and a
// channel that is closed when there are more. It includes queues without messages.
func (s *Spool) QueuesAfter(known int) ([]*Queue, <-chan struct{}) {
	queues, more := s.queues.QueuesAfter(known)
	return convertAll[Queue](queues), more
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
