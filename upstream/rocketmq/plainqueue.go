package rocketmq

import (
	"context"
	"sync"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/protocol"
)

// firstBatchBytes limits the first batch to a queue. The limit doubles with each full batch that is
// stored and halves after a timeout, so an unreliable link repeats little.
const firstBatchBytes = 64 << 10

// plainQueue is the state of plain sends to one upstream queue.
type plainQueue struct {
	token longlock.Mutex // its holder may send, and owns the next three fields

	batchBytes int         // limit of the next batch
	topicType  topicType   // that the proxy expects; empty if none has been named
	conn       *brokerConn // to that proxy

	users int // holder and waiters; needs plainQueues.mu
}

// plainQueues holds the queues that are in use or whose state differs from the initial one, so idle
// topics cost no memory. It is safe for concurrent use.
type plainQueues struct {
	mu     sync.Mutex
	queues map[protocol.MessageQueue]*plainQueue
}

// acquire waits for the right to send to a queue through conn. The caller must release it.
func (t *plainQueues) acquire(ctx context.Context, name protocol.MessageQueue, conn *brokerConn) (*plainQueue, error) {
	t.mu.Lock()
	q := t.queues[name]
	if q == nil {
		if t.queues == nil {
			t.queues = map[protocol.MessageQueue]*plainQueue{}
		}
		q = &plainQueue{batchBytes: firstBatchBytes}
		t.queues[name] = q
	}
	q.users++
	t.mu.Unlock()
	if err := q.token.LockContext(ctx); err != nil {
		t.leave(name, q)
		return nil, err
	}
	if q.conn != conn {
		q.conn, q.topicType = conn, ""
	}
	return q, nil
}

func (t *plainQueues) release(name protocol.MessageQueue, q *plainQueue) {
	q.token.Unlock()
	t.leave(name, q)
}

func (t *plainQueues) leave(name protocol.MessageQueue, q *plainQueue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if q.users--; q.users == 0 && q.batchBytes == firstBatchBytes && q.topicType == "" {
		delete(t.queues, name)
	}
}
