package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
)

// SendAsync copies m into the producer's buffer and returns. Each queue has one request in flight, and
// the messages that arrive meanwhile form its next batch. SendAsync waits only while the buffer is full
// and, for up to AsyncTimeout, to look up the route of a new topic; ctx bounds these waits and not the delivery.
//
// If SendAsync returns nil, it calls done exactly once with the outcome. Otherwise m is not sent and
// done is not called. If done is nil, a failure is logged and returned by Flush or Client.Close.
// Callbacks run one at a time, for each ordering key in the order of sending. They may call SendAsync but must
// not wait for Flush or Close. Slow callbacks fill the buffer.
//
// A message is retried for ProducerOptions.AsyncTimeout while its broker is unreachable or busy, and is stored
// once unless its result has PossibleDuplicate. Messages with one ordering key are stored in order. If one of them
// fails, so do those that were accepted before its failure is reported, unless the broker found the
// message itself invalid.
func (p *Producer) SendAsync(ctx context.Context, m *Message, done func(SendResult, error)) error {
	if err := p.checkOpen(); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	m, after := p.beforeSend(ctx, m)
	out, err := p.prepare(m)
	if err == nil {
		err = p.async.add(ctx, m, &out, asyncEntry{id: out.ids, after: after, done: done})
	}
	if err != nil {
		after(SendResult{}, err)
	}
	return err
}

// Flush waits until every message that SendAsync accepted earlier is stored or has failed, and its
// callback has returned. It returns the failures without a callback since the last Flush, as a count and
// the first error. If ctx ends first, the messages stay buffered.
func (p *Producer) Flush(ctx context.Context) error { return p.async.flush(ctx) }

// A sendPipeline holds the messages of SendAsync:
//
//	add ─▶ a lane per queue (one goroutine while it has batches) ─▶ finished ─▶ callbacks (one goroutine)
//
// Lanes never wait for callbacks, so unsent bytes always drain.
type sendPipeline struct {
	p        *Producer
	ctx      context.Context // of all requests; ends when close runs out of time
	abort    context.CancelFunc
	inFlight atomic.Int64 // bytes of requests that await a response
	failures failureTally // of messages without a callback

	mu         sync.Mutex
	topics     map[string]*asyncTopic // those with unreported batches
	obstacle   error                  // of the last attempt, if it failed and may be retried
	batchBytes int                    // largest batch body; lowered if a broker accepts less
	unsent     int                    // bytes charged for batches in lanes
	unreported int                    // bytes charged for finished batches
	space      broadcast              // notified when either shrinks
	finished   []*asyncBatch
	reporting  bool   // the callback goroutine runs
	sequence   uint64 // of the newest batch
	batches    int    // created and not yet reported
	flushes    map[*flushWaiter]struct{}
	closed     bool
	closeErr   error
}

// An asyncTopic is the state of a topic that has unreported batches.
type asyncTopic struct {
	name    string
	route   *Route // the last one with writable queues
	lanes   map[sendLaneID]*sendLane
	keys    map[string]*orderingKey
	batches int
}

// An orderingKey is shared by the unreported messages with one key. The pipeline's mutex guards it.
type orderingKey struct {
	name     string
	route    *Route // that placed the first of them; it places the others too, so that they share a queue
	messages int
	failure  error // of an earlier message; the rest must not be sent
}

func newSendPipeline(p *Producer) *sendPipeline {
	s := &sendPipeline{
		p:          p,
		batchBytes: min(maxAsyncBatchBytes, p.o.MaxMessageBytes),
		topics:     make(map[string]*asyncTopic),
		flushes:    make(map[*flushWaiter]struct{}),
	}
	s.ctx, s.abort = context.WithCancel(context.Background())
	return s
}

// add buffers a prepared message.
func (s *sendPipeline) add(ctx context.Context, m *Message, out *outgoing, entry asyncEntry) error {
	route, err := s.route(ctx, s.p.c.ns.wrap(m.Topic))
	if err != nil {
		return err
	}
	header := asyncHeaderOf(m, out)
	keyName, keyed := message.Property(m.Properties, message.PropertyShardingKey)

	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.waitForSpaceLocked(ctx); err != nil {
		return err
	}
	topic, placing := s.topics[route.Topic], route
	if keyed && topic != nil {
		if entry.key = topic.keys[string(keyName)]; entry.key != nil {
			placing = entry.key.route
		}
	}
	at, err := s.p.place(placing, m, brokerWish{timer: out.timer})
	if err != nil {
		return err
	}
	if topic == nil {
		topic = &asyncTopic{name: route.Topic, lanes: make(map[sendLaneID]*sendLane), keys: make(map[string]*orderingKey)}
		s.topics[topic.name] = topic
	}
	topic.route = route
	if keyed {
		if entry.key == nil {
			entry.key = &orderingKey{name: string(keyName), route: route}
			topic.keys[entry.key.name] = entry.key
		}
		entry.key.messages++
	}
	s.appendLocked(topic, at, &header, out, entry)
	return nil
}

// route returns the route for a new message. While a topic has buffered messages it never asks a name
// server: not for a topic that is being created, nor for one whose brokers are restarting.
func (s *sendPipeline) route(ctx context.Context, topic string) (*Route, error) {
	if route := s.p.c.routes.get(topic); route != nil && len(route.Write) > 0 {
		return route, nil
	}
	var route *Route
	s.mu.Lock()
	if t := s.topics[topic]; t != nil {
		route = t.route
	}
	s.mu.Unlock()
	if route != nil {
		return route, nil
	}
	return s.awaitRoute(ctx, topic)
}

// asyncBackoff paces the attempts of asynchronous sends. Each loop takes a copy.
var asyncBackoff = wake.Backoff{Min: 10 * time.Millisecond, Max: 500 * time.Millisecond}

// awaitRoute looks a route up, and repeats that for AsyncTimeout while no name server responds or the
// topic has no master.
func (s *sendPipeline) awaitRoute(ctx context.Context, topic string) (*Route, error) {
	deadline := time.Now().Add(s.p.o.AsyncTimeout)
	backoff := asyncBackoff
	for {
		changed := s.p.c.MasterChanged()
		attempt, cancel := context.WithTimeout(ctx, s.p.o.Timeout)
		route, err := s.p.routeToWrite(attempt, topic)
		cancel()
		if err == nil && len(route.Write) == 0 {
			err = route.unwritable()
		}
		pause := backoff.Next()
		transient := errors.Is(err, ErrUnavailable) || s.p.c.awaitsMaster(err)
		if !transient || s.p.c.stateError() != nil || time.Now().Add(pause).After(deadline) {
			return route, err
		}
		select {
		case <-time.After(pause):
		case <-changed:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w", err, ctx.Err())
		case <-s.ctx.Done():
			return nil, errProducerClosed
		}
	}
}

// waitForSpaceLocked returns nil once the buffer is below its limit. It releases the mutex while it waits.
func (s *sendPipeline) waitForSpaceLocked(ctx context.Context) error {
	for limit := s.p.o.MaxBufferedBytes; !s.closed; {
		// A callback must not wait for bytes that only its own return can release.
		if s.unsent+s.unreported < limit || s.unsent < limit && inSendCallback() {
			return nil
		}
		space := s.space.next().Done()
		s.mu.Unlock()
		select {
		case <-space:
			s.mu.Lock()
		case <-ctx.Done():
			s.mu.Lock()
			return fmt.Errorf("the send buffer is full: %w: %w", ErrNotSent, ctx.Err())
		}
	}
	return errProducerClosed
}

// appendLocked adds a message to the last batch of its lane, or to a new one.
func (s *sendPipeline) appendLocked(topic *asyncTopic, at placement, header *asyncHeader, out *outgoing, entry asyncEntry) {
	id := sendLaneID{at.queue.BrokerName, at.queue.QueueID, at.fixed}
	lane := topic.lanes[id]
	if lane == nil {
		lane = &sendLane{s: s, topic: topic, id: id, home: at}
		topic.lanes[id] = lane
		go lane.run()
	}
	if n := len(lane.waiting); n == 0 || !lane.waiting[n-1].accepts(header, out, s.batchBytes) {
		s.sequence++
		s.batches++
		topic.batches++
		s.unsent += asyncBatchOverhead
		lane.waiting = append(lane.waiting, &asyncBatch{
			asyncHeader: *header, topic: topic, sequence: s.sequence,
			deadline: time.Now().Add(s.p.o.AsyncTimeout), overhead: asyncBatchOverhead,
		})
	}
	s.unsent += lane.waiting[len(lane.waiting)-1].add(out, entry)
}
