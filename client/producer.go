package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// ProducerOptions configure a Producer. Only Group is required; zero values take
// the defaults of RocketMQ's Java client.
type ProducerOptions struct {
	Group string

	Timeout time.Duration // of a Send with all its attempts; default 3 s
	// Retries is the number of attempts of Send after the first; 0: 2, negative: none. Attempts during a fail-over, and
	// those at a broker that may have stored the message, are limited only by Timeout.
	Retries int

	// MaxMessageBytes bounds a body, and the bodies and properties of a batch;
	// default 4 MiB, the limit of brokers.
	MaxMessageBytes int

	// CompressOver is the body size from which single messages are compressed:
	// 0: 4096, negative: never. Compression is message.CompressionZlib by
	// default, CompressionLZ4 or CompressionZstd for consumers that know them.
	CompressOver int
	Compression  message.SysFlag

	// DefaultTopic is the template of topics created at their first message,
	// default TBW102; "-" sends to existing topics only. DefaultQueues is how
	// many queues they get per broker; default 4.
	DefaultTopic  string
	DefaultQueues int

	// Selector chooses each message's queue. Nil sends messages with an ordering key to the
	// queue that Java's SelectMessageQueueByHash chooses, and all others round robin.
	Selector Selector

	// MaxBufferedBytes bounds the messages that SendAsync has accepted and not yet reported,
	// with about 300 bytes of overhead each; default 4 MiB. It can be exceeded by one message.
	MaxBufferedBytes int
	// AsyncTimeout is how long after SendAsync a message is still retried; default 30 s, or Timeout if longer.
	AsyncTimeout time.Duration

	// Checker answers the brokers' check-backs about the group's undecided transactions, whichever producer
	// began them. A producer with a Checker registers at every broker that the name server lists. If the
	// name server denies that list, it registers at the brokers of the topics passed to Route or sent to.
	Checker TransactionChecker
}

func (o ProducerOptions) withDefaults() (ProducerOptions, error) {
	if err := message.ValidateGroup(o.Group); err != nil {
		return o, err
	}
	if o.MaxBufferedBytes < 0 || o.AsyncTimeout < 0 {
		return o, errors.New("MaxBufferedBytes and AsyncTimeout cannot be negative")
	}
	setDefault(&o.Timeout, 3*time.Second)
	setDefault(&o.AsyncTimeout, max(30*time.Second, o.Timeout))
	setDefault(&o.MaxBufferedBytes, 4<<20)
	setDefault(&o.MaxMessageBytes, 4<<20)
	setDefault(&o.DefaultQueues, 4)
	o.Retries = orNone(o.Retries, 2)
	setDefault(&o.CompressOver, 4096)
	if o.DefaultTopic == "" {
		o.DefaultTopic = DefaultTopic
	}
	return o, nil
}

// noTemplate as ProducerOptions.DefaultTopic leaves topics to be created by
// operators.
const noTemplate = "-"

// template is what requests say: brokers demand the field, and one of a topic
// that exists does not look at it.
func (o *ProducerOptions) template() string {
	if o.DefaultTopic == noTemplate {
		return DefaultTopic
	}
	return o.DefaultTopic
}

// A Producer sends messages of one group. It is safe for concurrent use; Close
// it when the client outlives it.
type Producer struct {
	c    *Client
	o    ProducerOptions
	next atomic.Uint32 // round robin over the queues of every topic

	closed       atomic.Bool
	async        *sendPipeline
	outcomes     *sendOutcomes
	registration *producerRegistration
	checking     chan struct{} // one token for each running call of the Checker
	orderWarning sync.Once
}

var errProducerClosed = fmt.Errorf("the producer is %w", ErrClosed)

// NewProducer adds a producer to the client, whose heartbeats report it from
// then on.
func NewProducer(c *Client, o ProducerOptions) (*Producer, error) {
	o.Group = c.ns.wrap(o.Group)
	o, err := o.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("producer options: %w", err)
	}
	p := &Producer{c: c, o: o, outcomes: newSendOutcomes()}
	p.async = newSendPipeline(p)
	p.registration, p.checking = newProducerRegistration(p), make(chan struct{}, maxConcurrentChecks)
	p.next.Store(rand.Uint32())
	c.members.addProducer(p)
	if o.Checker != nil {
		p.registration.maintain()
	}
	return p, nil
}

// NewProducer is the function NewProducer for this client.
func (c *Client) NewProducer(o ProducerOptions) (*Producer, error) { return NewProducer(c, o) }

// Close sends what SendAsync has buffered and waits for the callbacks; messages that are left when ctx
// ends fail with ErrClosed. Failures without a callback are returned by Flush and by Client.Close.
// Close then unregisters the group at the brokers, unless another producer of the client uses it.
// Client.Close does the same for the producers that are still open.
func (p *Producer) Close(ctx context.Context) {
	if err := p.drain(ctx); err != nil {
		p.c.closedProducers.add(1, err)
	}
	if p.c.members.removeProducer(p) {
		p.registration.leave(ctx, p.registration.group())
	}
}

// drain rejects further sends and completes the buffered ones.
func (p *Producer) drain(ctx context.Context) error {
	p.closed.Store(true)
	err := p.async.close(ctx)
	p.registration.stop()
	return err
}

// checkOpen returns an error that wraps ErrClosed once the producer or its client is closed.
func (p *Producer) checkOpen() error {
	select {
	case <-p.c.stopped:
		return errClientClosed
	default:
	}
	if p.closed.Load() {
		return errProducerClosed
	}
	return nil
}

// Route returns where the producer would send messages of a topic now.
func (p *Producer) Route(ctx context.Context, topic string) (*Route, error) {
	return p.route(ctx, p.c.ns.wrap(topic))
}

func (p *Producer) route(ctx context.Context, topic string) (*Route, error) {
	if p.o.DefaultTopic == noTemplate {
		return p.c.route(ctx, topic)
	}
	return p.c.publishRoute(ctx, topic, p.c.ns.wrap(p.o.DefaultTopic), int32(p.o.DefaultQueues))
}

// Send stores one message in some queue of m.Topic and returns once a broker
// says so. It does not change m. Failed attempts are repeated within the time-out, at
// another broker if that may help; the package documentation says when this can store
// the message twice. The error is that of the last attempt; it wraps a *protocol.Error
// when a broker answered. Messages with the same message.PropertyShardingKey go to the
// same queue, at every attempt.
func (p *Producer) Send(ctx context.Context, m *message.Message) (SendResult, error) {
	m, after := p.beforeSend(ctx, m)
	result, err := p.sendOne(ctx, m, sendMode{}, new(placement))
	after(result, err)
	return result, err
}

// SendOneWay queues m on a broker's connection and asks for no response. A nil error does not mean that m
// is stored: a rejection or a broken connection loses it unnoticed. SendAsync is faster, and reports failures.
func (p *Producer) SendOneWay(ctx context.Context, m *Message) error {
	if err := p.checkOpen(); err != nil {
		return err
	}
	m, after := p.beforeSend(ctx, m)
	result, err := p.sendOne(ctx, m, sendMode{oneWay: true}, new(placement))
	after(result, err)
	return err
}

// sendOne sends a message that the hooks have seen, with retries, within ProducerOptions.Timeout.
// at is as for sendWithRetries.
func (p *Producer) sendOne(ctx context.Context, m *Message, mode sendMode, at *placement) (SendResult, error) {
	ctx, cancel := context.WithTimeout(ctx, p.o.Timeout)
	defer cancel()
	out, err := p.prepare(m)
	if err != nil {
		return SendResult{}, err
	}
	out.sendMode = mode
	topic := m.Topic
	if !mode.reply {
		topic = p.c.ns.wrap(topic)
	}
	return p.sendWithRetries(ctx, topic, m, &out, at)
}

// SendTo stores messages in one queue, all in one request and thus all or none.
// Several messages must have the queue's topic and equal SysFlag and WAIT, and
// none may be delayed. There is only one attempt. With an error that wraps
// ErrUnavailable it is unknown whether they are stored.
func (p *Producer) SendTo(ctx context.Context, mq protocol.MessageQueue, ms ...message.Message) (SendResult, error) {
	if len(ms) == 0 {
		return SendResult{}, errors.New("send: no message")
	}
	hooked, after := make([]*Message, len(ms)), make([]func(SendResult, error), len(ms))
	for i := range ms {
		hooked[i], after[i] = p.beforeSend(ctx, &ms[i])
	}
	result, err := p.sendTo(ctx, p.c.ns.wrapQueue(mq), hooked)
	for i, own := range result.split(hooked) {
		after[i](own, err)
	}
	return result, err
}

func (p *Producer) sendTo(ctx context.Context, mq Queue, ms []*Message) (SendResult, error) {
	ctx, cancel := context.WithTimeout(ctx, p.o.Timeout)
	defer cancel()
	out, err := p.prepareAll(ms)
	if err != nil {
		return SendResult{}, err
	}
	route, err := p.Route(ctx, mq.Topic)
	if err != nil {
		return SendResult{}, fmt.Errorf("send to %s: %w", mq.Topic, err)
	}
	result, err := p.send(ctx, route, mq, &out)
	if err != nil {
		p.c.refreshAfter(mq.Topic, err)
	}
	return result, err
}

// SendBatch is SendTo for messages that the caller has encoded itself as the
// body of a batch, with their unique keys. b may be used again afterwards. The
// deadline of ctx, or else ProducerOptions.Timeout, is the time-out.
func (p *Producer) SendBatch(ctx context.Context, route *Route, mq protocol.MessageQueue, b *Batch) (SendResult, error) {
	ctx, cancel := withDefaultTimeout(ctx, p.o.Timeout)
	defer cancel()
	return p.send(ctx, route, p.c.ns.wrapQueue(mq), &outgoing{
		single: b.Single, flag: b.Flag, sysFlag: b.SysFlag, born: b.BornTimestamp,
		properties: b.Properties, body: b.Body, timer: b.Single && needsTimer(b.Properties),
	})
}

// RouteFailed refreshes the route that a failed send went by: the broker may
// have lost the topic or its place. When the broker says that the topic does not
// exist and the name server agrees, the route is forgotten, so that the topic is
// created again.
func (p *Producer) RouteFailed(ctx context.Context, topic string, err error) {
	p.c.watch.suspicion.notify()
	gone := hasCode(err, protocol.TopicNotExist)
	if _, err := p.c.RefreshRoute(ctx, topic); !errors.Is(err, ErrTopicNotFound) {
		return
	}
	if gone {
		p.c.routes.remove(p.c.ns.wrap(topic))
	}
	if p.o.DefaultTopic != noTemplate && p.c.routes.get(p.c.ns.wrap(topic)) == nil {
		// A new topic uses the default topic's route, which may be from before a change of masters.
		_, _ = p.c.RefreshRoute(ctx, p.o.DefaultTopic) // after an error the old route stays
	}
}

// retryable says which failed attempts may go better on another broker.
func retryable(err error) bool {
	var answer *protocol.Error
	if !errors.As(err, &answer) {
		return errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrClosed) || errors.Is(err, errNoWritableQueue)
	}
	switch answer.Code {
	case protocol.TopicNotExist, protocol.ServiceNotAvailable, protocol.SystemError, protocol.SystemBusy,
		protocol.NoPermission, protocol.NoBuyerID, protocol.NotInCurrentUnit, protocol.NotLeaderForQueue, protocol.GoAway:
		return true
	}
	return false
}
