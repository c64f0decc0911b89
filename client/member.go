package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/client/rebalance"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// Every kind of consumer is a member. Its rebalance loop registers, fixes a new group's start (start.go), applies the
// strategy and takes queues, with broker locks if it is orderly (queuelock.go). A pop consumer takes no queues.
// Each queue's goroutine pulls into the cache, with pipelined pulls for a backlog (readahead.go). A dispatcher calls
// the handlers, or a PullConsumer takes the batches itself. A queue that stops waits for its handlers, commits and
// unlocks, in that order.
//
// Lock order: the rebalance, a queue's commit or lease request, the member, its cache. Only the first three are held
// across a request, and none across a handler.

// memberOptions are the complete settings of a member. Each kind of consumer derives them from its own options.
type memberOptions struct {
	group         string
	subscriptions []Subscription
	consumeType   protocol.ConsumeType // ConsumePop takes no queues; ConsumePassively also reads the retry topic
	from          FromWhere
	fromTime      time.Time
	strategy      rebalance.Strategy
	offsetFile    string // not empty: broadcasting

	lockQueues   bool // hold the broker's lock of each queue
	manualAssign bool // do not join the group; read the assigned queues
	manualCommit bool // commit only on request
	syncCommit   bool // commit after each handler call or poll
	selfRun      bool // a PushConsumer: it waits for a missing group, and only logs failures of its shutdown

	ordered      bool
	limits       cacheLimits
	maxBytes     int // 0: no limit
	pullBatch    int
	maxBodyBytes int
	longPoll     time.Duration

	onAssigned, onRevoked func(context.Context, Queue)

	handlerGrace      time.Duration // from a queue's stop until its handlers' context ends
	pullErrorInterval time.Duration
	rebalanceInterval time.Duration
	commitInterval    time.Duration
}

// A member is the engine of every kind of consumer. It belongs to one group, rebalances, pulls its
// queues into the cache and commits their offsets. A dispatcher or PullConsumer empties the cache.
type member struct {
	c       *Client
	o       memberOptions
	logger  *slog.Logger
	subs    []*subscription // by topic, with the group's retry topic last
	offsets offsetStore
	cache   cache
	handler *dispatcher // nil for pull and pop consumers

	callbacks queueCallbacks

	popFrom func(context.Context, *subscription, *Route) error // a pop consumer's step of a rebalance, instead of taking queues

	startedAt time.Time
	ctx       context.Context         // ends when the member begins to stop; the cause says why
	stop      context.CancelCauseFunc // of ctx
	done      chan struct{}           // closed when the member has left
	running   sync.WaitGroup          // the queues' goroutines, and heartbeats that a rebalance has left behind
	leaving   atomic.Bool             // heartbeats omit the member

	wake        wake.Signal // one token: rebalance now
	renew       wake.Signal // one token: renew the queue locks now
	stale       atomic.Bool // a request failed: the next rebalance refreshes routes and registers again
	rebalancing longlock.Mutex
	rebalanceState

	mu          sync.Mutex
	queues      map[Queue]*processQueue // including those that are stopping
	paused      map[Queue]bool
	assigned    []Queue // with manualAssign
	suspensions int     // calls of suspendLocks
	stopErr     error   // final commits that failed
}

// newMember checks the group and the subscriptions. The caller must set cache.notify before it starts the member.
func newMember(c *Client, o memberOptions) (*member, error) {
	o.group = c.ns.wrap(o.group)
	if err := message.ValidateGroup(o.group); err != nil {
		return nil, err
	}
	if err := rebalance.Validate(o.strategy); err != nil {
		return nil, err
	}
	if len(o.subscriptions) == 0 {
		return nil, errors.New("at least one subscription is required")
	}
	m := &member{
		c: c, o: o, logger: c.logger.With("group", o.group),
		offsets: brokerOffsets{c, o.group},
		cache:   cache{limits: o.limits, budget: budget{limit: o.maxBytes}, ordered: o.ordered},
		done:    make(chan struct{}), wake: wake.NewSignal(), renew: wake.NewSignal(),
		queues: make(map[Queue]*processQueue), paused: make(map[Queue]bool),
	}
	m.callbacks.assigned, m.callbacks.revoked = o.onAssigned, o.onRevoked
	m.registered = make(map[string]bool)
	version := time.Now().UnixMilli()
	for _, from := range o.subscriptions {
		sub, err := newSubscription(c.ns, from, version)
		if err != nil {
			return nil, err
		}
		if m.subscription(sub.topic) != nil {
			return nil, fmt.Errorf("topic %s has two subscriptions; combine their filters", from.Topic)
		}
		m.subs = append(m.subs, sub)
	}
	retryTopic := message.RetryTopic(o.group)
	if o.consumeType == protocol.ConsumePassively && !m.broadcasts() && m.subscription(retryTopic) == nil {
		m.subs = append(m.subs, &subscription{topic: retryTopic, expression: subscribeAll, version: version})
	}
	return m, nil
}

func (m *member) broadcasts() bool { return m.o.offsetFile != "" }

func (m *member) subscription(topic string) *subscription {
	if i := slices.IndexFunc(m.subs, func(s *subscription) bool { return s.topic == topic }); i >= 0 {
		return m.subs[i]
	}
	return nil
}

// open adds the member to its client. Handlers get the values of lifetime, whose end stops the member.
// After a nil result the caller must call run.
func (m *member) open(lifetime context.Context) error {
	m.startedAt = time.Now()
	m.ctx, m.stop = context.WithCancelCause(lifetime)
	var err error
	if m.broadcasts() {
		if m.offsets, err = openFileOffsets(m.o.offsetFile, m.o.group); err != nil {
			m.stop(err)
			return err
		}
	}
	if err = m.c.members.addConsumer(m); err != nil {
		m.stop(err)
		return errors.Join(err, m.offsets.close())
	}
	return nil
}

// join starts the member in the background and rebalances once within ctx. It fails only for errors that
// retrying cannot cure, and when ctx ends.
func (m *member) join(ctx context.Context) error {
	if err := m.open(context.WithoutCancel(ctx)); err != nil {
		return err
	}
	err := m.rebalance(ctx)
	if ctx.Err() != nil {
		m.stop(ctx.Err())
	}
	if m.ctx.Err() != nil {
		go m.run(0)
		_ = m.close() // the cause is the error to report
		return context.Cause(m.ctx)
	}
	go m.run(m.nextRebalance(err))
	return nil
}

// run rebalances, first after wait, until the member stops. It then finishes the queues and leaves the group.
func (m *member) run(wait time.Duration) {
	defer close(m.done)
	// Commits and lock renewal continue while handlers finish.
	maintained, endMaintenance := context.WithCancel(context.WithoutCancel(m.ctx))
	var maintenance sync.WaitGroup
	maintenance.Go(func() { _ = every(maintained, m.o.commitInterval, m.commitPeriodically) })
	if m.o.lockQueues {
		maintenance.Go(func() { m.maintainLocks(maintained) })
	}
	if m.handler != nil {
		maintenance.Go(func() { _ = every(maintained, watchdogInterval, m.handler.reportStuck) })
	}
	m.rebalanceLoop(wait)

	m.rebalancing.Lock()
	m.rebalancing.Unlock() //nolint:staticcheck // waits for a running rebalance; no queue starts after this
	m.running.Wait()
	endMaintenance()
	maintenance.Wait()
	m.leave()
	m.noteStopError(m.offsets.close())
	m.c.members.removeConsumer(m)
}

// leave takes the member out of its group, so that the others take over at once.
func (m *member) leave() {
	if m.leaving.Swap(true) || m.o.manualAssign {
		return
	}
	m.c.members.awaitHeartbeat()
	m.c.unregister(context.WithoutCancel(m.ctx), protocol.UnregisterClientRequest{ClientID: m.c.id, ConsumerGroup: m.o.group})
}

// handlerExitWait is how long close waits for handlers after their context has ended.
const handlerExitWait = time.Second

// close stops the member and waits until it has left, unless a handler ignores the end of its context.
func (m *member) close() error {
	m.stop(fmt.Errorf("the consumer is %w", ErrClosed))
	select {
	case <-m.done:
	case <-time.After(m.c.o.StopTimeout + handlerExitWait):
		if n := m.cache.batchesInFlight(); n > 0 {
			m.leave()
			return fmt.Errorf("consumer of group %s: %d handlers have not returned; their messages will be delivered again", m.o.group, n)
		}
		<-m.done
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.stopErr
}

// failure returns the error that stopped the member, or nil if it runs or was closed.
func (m *member) failure() error {
	if err, ok := errors.AsType[*fatalError](context.Cause(m.ctx)); ok {
		return err
	}
	return nil
}

// noteStopError keeps the first error of the shutdown.
func (m *member) noteStopError(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stopErr == nil {
		m.stopErr = err
	}
}

// heartbeat returns the member's part of the client's heartbeats.
func (m *member) heartbeat() protocol.ConsumerData {
	data := protocol.ConsumerData{
		GroupName: m.o.group, ConsumeType: m.o.consumeType, MessageModel: protocol.Clustering, ConsumeFromWhere: m.o.from.wire(),
	}
	if m.broadcasts() {
		data.MessageModel = protocol.Broadcasting
	}
	for _, sub := range m.subs {
		data.SubscriptionDataSet = append(data.SubscriptionDataSet, sub.data())
	}
	return data
}

// processQueues returns all queues, including those that are stopping.
func (m *member) processQueues() []*processQueue {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Values(m.queues))
}

// active returns the process queue of a queue that the member reads, or nil.
func (m *member) active(queue Queue) *processQueue {
	m.mu.Lock()
	defer m.mu.Unlock()
	if q := m.queues[queue]; q != nil && q.ctx.Err() == nil {
		return q
	}
	return nil
}

// owned returns the queues that the member reads, sorted and without the namespace.
func (m *member) owned() (queues []Queue) {
	for _, q := range m.processQueues() {
		if q.ctx.Err() == nil {
			queues = append(queues, m.c.ns.unwrapQueue(q.queue))
		}
	}
	return rebalance.Sorted(queues)
}

// restoreTopic gives a received message the topic that the application subscribed to.
func (m *member) restoreTopic(msg *Message, retried bool) {
	if retried {
		if origin, ok := msg.Property(message.PropertyRetryTopic); ok {
			msg.Topic = origin
		}
	}
	msg.Topic = m.c.ns.unwrap(msg.Topic)
}
