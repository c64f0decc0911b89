package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
)

// ErrNotAssigned means that a PullConsumer does not read the queue.
var ErrNotAssigned = errors.New("the queue is not assigned to this consumer")

// A Record is a polled message and its queue.
type Record struct {
	*Message
	Queue Queue
}

// A PullConsumer fetches messages in the background and returns them when the caller polls. It is
// RocketMQ's lite pull consumer. Polled records count as consumed at the next Poll or Commit, so those
// of the last Poll are delivered again after Close unless Commit is called.
//
// One goroutine should poll. The other methods may be called at any time.
type PullConsumer struct {
	m         *member
	batchSize int
	available wake.Signal             // one token: the cache may have a batch
	firstPoll func()                  // enables the rebalance callbacks
	polled    map[*processQueue]int64 // the last offset of each queue with unacknowledged records; guarded by the cache's lock
}

// NewPullConsumer joins a consumer group, with the same errors as Consume. With ManualAssign it reads
// nothing until Assign is called.
func (c *Client) NewPullConsumer(ctx context.Context, o ConsumerOptions) (*PullConsumer, error) {
	options, err := o.memberOptions(c, protocol.ConsumeActively)
	if o.Orderly || o.Concurrency != 0 || o.MaxRetries != 0 || o.RetryInterval != 0 || o.HandlerTimeout != 0 {
		err = errors.New("a pull consumer has no handler, so it takes no Orderly, Concurrency, MaxRetries, RetryInterval or HandlerTimeout")
	}
	if err != nil {
		return nil, fmt.Errorf("consumer options: %w", err)
	}
	m, err := newMember(c, options)
	if err != nil {
		return nil, fmt.Errorf("consumer options: %w", err)
	}
	p := &PullConsumer{m: m, batchSize: o.batchSize(), available: wake.NewSignal(), polled: make(map[*processQueue]int64)}
	m.cache.notify, m.cache.ordered = p.available.Notify, true
	polling := make(chan struct{})
	m.callbacks.enabled, p.firstPoll = polling, sync.OnceFunc(func() { close(polling) })
	if err := m.join(ctx); err != nil {
		return nil, err
	}
	return p, nil
}

// Poll waits for messages and returns up to BatchSize of one queue, in order. The error is that of ctx,
// ErrClosed, or the reason why the consumer has stopped.
func (p *PullConsumer) Poll(ctx context.Context) ([]Record, error) { return p.poll(ctx, p.batchSize) }

// Records polls one record at a time until the loop ends or an error is yielded. A record counts as
// consumed when the loop continues after it.
func (p *PullConsumer) Records(ctx context.Context) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		for {
			records, err := p.poll(ctx, 1)
			if err != nil {
				yield(Record{}, err)
				return
			}
			if !yield(records[0], nil) {
				return
			}
		}
	}
}

func (p *PullConsumer) poll(ctx context.Context, n int) ([]Record, error) {
	p.firstPoll()
	if !p.m.o.manualCommit {
		p.acknowledge()
	}
	if p.m.o.syncCommit {
		_ = p.m.commitAll(ctx) // a failure is logged, and repeated at the next interval
	}
	for {
		if p.m.ctx.Err() != nil {
			return nil, context.Cause(p.m.ctx)
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if b := p.take(n); b.q != nil {
			if ms := p.deliver(ctx, &b); len(ms) > 0 {
				return p.records(ctx, b.q, ms), nil
			}
			continue
		}
		select {
		case <-p.available:
		case <-ctx.Done():
		case <-p.m.ctx.Done():
		}
	}
}

// take returns the next batch, which has no queue if the cache has none.
func (p *PullConsumer) take(n int) (b batch) {
	p.m.cache.mu.Lock()
	defer p.m.cache.mu.Unlock()
	p.m.cache.takeLocked(&b, n)
	return b
}

// deliver removes a batch's messages from the cache, and holds their queue's offset back until they are
// acknowledged. It returns none if they cannot be loaded, or after a seek.
func (p *PullConsumer) deliver(ctx context.Context, b *batch) (ms []*Message) {
	cache, q := &p.m.cache, b.q
	err := p.m.load(ctx, b)
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if err == nil && q.epoch == b.epoch {
		ms = b.messages()
		for _, it := range b.items {
			it.done = true
		}
		if q.polled < 0 || b.items[0].offset < q.polled {
			q.polled = b.items[0].offset
		}
		if _, known := p.polled[q]; !known { // with ManualCommit, queues that have moved would accumulate
			maps.DeleteFunc(p.polled, func(q *processQueue, _ int64) bool { return q.handlers.Err() != nil })
		}
		p.polled[q] = b.items[len(b.items)-1].offset
	}
	cache.settleLocked(b, p.m.o.pullErrorInterval, time.Now())
	cache.offerLocked(q)
	return ms
}

func (p *PullConsumer) records(ctx context.Context, q *processQueue, ms []*Message) []Record {
	records, queue := make([]Record, len(ms)), p.m.c.ns.unwrapQueue(q.queue)
	for i := range ms {
		records[i] = Record{ms[i], queue}
	}
	q.sub.stats.consumed.add(len(ms), 0)
	_, after := p.m.c.beforeConsume(ctx, ms)
	after(nil)
	return records
}

// acknowledge counts all polled records as consumed.
func (p *PullConsumer) acknowledge() {
	p.m.cache.mu.Lock()
	defer p.m.cache.mu.Unlock()
	for q := range p.polled {
		q.polled = -1
	}
	clear(p.polled)
}

// Commit counts all polled records as consumed and stores the offsets. Records of a queue that has
// since moved to another member are delivered there again.
func (p *PullConsumer) Commit(ctx context.Context) error {
	p.acknowledge()
	err := p.m.commitAll(ctx)
	if p.m.ctx.Err() != nil {
		return context.Cause(p.m.ctx)
	}
	return err
}

// CommitRecords counts these records, and all earlier ones of their queues, as consumed and stores the offsets.
// It never moves an offset back. Without ManualCommit, the next Poll still counts the other polled records
// as consumed. The error wraps ErrNotAssigned if a queue has moved to another member.
func (p *PullConsumer) CommitRecords(ctx context.Context, records ...Record) error {
	last := make(map[Queue]int64)
	for _, r := range records {
		if r.Message == nil {
			return errors.New("cannot commit a record that was not polled")
		}
		last[r.Queue] = max(last[r.Queue], r.QueueOffset)
	}
	return inParallel(slices.Collect(maps.Keys(last)), func(queue Queue) error {
		if q := p.acknowledgeUpTo(p.m.c.ns.wrapQueue(queue), last[queue]); q != nil {
			if err := p.m.commit(ctx, q, false); err != nil || !q.isReleased() {
				return err
			}
		}
		return fmt.Errorf("cannot commit in %s queue %d of %q: %w", queue.Topic, queue.QueueID, queue.BrokerName, ErrNotAssigned)
	})
}

// acknowledgeUpTo counts a queue's polled records up to an offset as consumed. It returns nil for a queue that
// the consumer does not have.
func (p *PullConsumer) acknowledgeUpTo(queue Queue, offset int64) *processQueue {
	p.m.mu.Lock()
	defer p.m.mu.Unlock()
	p.m.cache.mu.Lock()
	defer p.m.cache.mu.Unlock()
	q := p.m.queues[queue]
	switch last, polled := p.polled[q]; {
	case !polled || q.polled < 0 || offset < q.polled || offset > last: // acknowledged, or from before a seek
	case offset == last:
		q.polled = -1
		delete(p.polled, q)
	default:
		q.polled = offset + 1
	}
	return q
}

// Assign replaces the queues that a consumer with ManualAssign reads. Their topics must be among its
// subscriptions; Client.Queues lists a topic's queues. If a broker is unreachable, Assign returns
// the error and the consumer keeps trying.
func (p *PullConsumer) Assign(ctx context.Context, queues ...Queue) error {
	m := p.m
	if !m.o.manualAssign {
		return errors.New("cannot assign queues: the group divides them unless ConsumerOptions.ManualAssign is set")
	}
	assigned := make([]Queue, len(queues))
	for i, queue := range queues {
		assigned[i] = m.c.ns.wrapQueue(queue)
		if err := p.checkQueue(ctx, assigned[i]); err != nil {
			return fmt.Errorf("cannot assign %s queue %d of %q: %w", queue.Topic, queue.QueueID, queue.BrokerName, err)
		}
	}
	m.mu.Lock()
	m.assigned = assigned
	m.mu.Unlock()
	for {
		err := m.rebalance(ctx)
		if !slices.ContainsFunc(assigned, func(q Queue) bool { return m.active(q) == nil }) && ctx.Err() == nil {
			return nil
		}
		if err != nil {
			m.wake.Notify()
			return fmt.Errorf("cannot assign queues: %w", err)
		}
		// A queue that an earlier Assign removed is still committing.
		if !wake.Sleep(ctx, 10*time.Millisecond) {
			return ctx.Err()
		}
	}
}

func (p *PullConsumer) checkQueue(ctx context.Context, queue Queue) error {
	if p.m.subscription(queue.Topic) == nil {
		return errors.New("its topic is not among the subscriptions")
	}
	route, err := p.m.c.Route(ctx, queue.Topic)
	if err == nil && !slices.Contains(route.Read, queue) {
		route, err = p.m.c.RefreshRoute(ctx, queue.Topic)
	}
	if err == nil && !slices.Contains(route.Read, queue) {
		err = errors.New("the topic has no such readable queue")
	}
	return err
}

// Seek makes later polls continue a queue at offset. The broker moves an offset outside the queue to one
// of its ends. Client.OffsetByTime, MinOffset and MaxOffset find offsets.
func (p *PullConsumer) Seek(queue Queue, offset int64) error {
	q := p.m.active(p.m.c.ns.wrapQueue(queue))
	switch {
	case offset < 0:
		return fmt.Errorf("cannot seek to the negative offset %d", offset)
	case q == nil:
		return fmt.Errorf("cannot seek in %s queue %d of %q: %w", queue.Topic, queue.QueueID, queue.BrokerName, ErrNotAssigned)
	}
	p.m.cache.seek(q, offset, true)
	return nil
}

// Pause stops polls from returning messages of these queues, also if they are assigned later.
func (p *PullConsumer) Pause(queues ...Queue) { p.setPaused(queues, true) }

// Resume undoes Pause.
func (p *PullConsumer) Resume(queues ...Queue) { p.setPaused(queues, false) }

func (p *PullConsumer) setPaused(queues []Queue, paused bool) {
	m := p.m
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, queue := range queues {
		queue = m.c.ns.wrapQueue(queue)
		if m.paused[queue] = paused; !paused {
			delete(m.paused, queue)
		}
		if q := m.queues[queue]; q != nil {
			m.cache.setPaused(q, paused)
		}
	}
}

// Queues returns the queues that the consumer reads now, sorted.
func (p *PullConsumer) Queues() []Queue { return p.m.owned() }

// Close commits the consumed records unless ManualCommit is set, and leaves the group. Client.Close does the same.
func (p *PullConsumer) Close() error { return p.m.close() }
