package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/client/rebalance"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// FromWhere says where a group starts in a queue that it has no offset of.
type FromWhere int8

// The three places to start. Once a group has offsets in a topic, FromLast reads queues
// that are added later from their beginning.
const (
	FromLast      FromWhere = iota // the first message stored after the consumer starts
	FromFirst                      // the queue's beginning
	FromTimestamp                  // the first message stored at or after FromTime
)

// wire is how heartbeats say it.
func (f FromWhere) wire() protocol.ConsumeFromWhere {
	switch f {
	case FromFirst:
		return protocol.ConsumeFromFirstOffset
	case FromTimestamp:
		return protocol.ConsumeFromTimestamp
	}
	return protocol.ConsumeFromLastOffset
}

// A Listener consumes messages of one queue, oldest first; it is not called for
// a queue again before it returns, and for several queues at once. nil means
// that all are consumed; after an error the same messages come again. ctx ends
// when the queue is given to another member or the consumer stops.
//
// Bodies are decompressed. One that cannot be decompressed is passed as it is,
// with its SysFlag still saying compressed.
type Listener func(ctx context.Context, ms []*message.Message) error

// PushOptions configure a PushConsumer. Group, Subscriptions and Listener are
// required; zero values take the defaults of RocketMQ's Java client.
type PushOptions struct {
	Group         string
	Subscriptions map[string]string // topic → tag expression: "*" or "a || b"
	Listener      Listener

	FromWhere FromWhere
	FromTime  time.Time // default: 30 min before NewPushConsumer
	Strategy  rebalance.Strategy

	BatchSize        int           // messages per call of Listener at most; default 1
	PullBatch        int           // messages per pull, 1 to 1024; default 32
	MaxQueueMessages int           // held per queue before pulling pauses; default 1000
	MaxQueueBytes    int           // the same in bytes; default 100 MiB
	MaxBodyBytes     int           // decompressed; default 16 MiB
	Suspend          time.Duration // of a pull at the broker; default 15 s

	RetryInterval     time.Duration // before a failed batch comes again; default 1 s
	PullErrorInterval time.Duration // before a failed pull is repeated; default 3 s
	RebalanceInterval time.Duration // default 20 s
	CommitInterval    time.Duration // default 5 s
}

func (o PushOptions) withDefaults() (PushOptions, error) {
	if err := message.ValidateGroup(o.Group); err != nil {
		return o, err
	}
	if len(o.Subscriptions) == 0 || o.Listener == nil {
		return o, errors.New("subscriptions and a listener are required")
	}
	if o.PullBatch < 0 || o.PullBatch > 1024 || o.BatchSize < 0 {
		return o, fmt.Errorf("pull batch %d, batch size %d: out of range", o.PullBatch, o.BatchSize)
	}
	if o.Strategy == nil {
		o.Strategy = rebalance.Average{}
	}
	if o.FromTime.IsZero() {
		o.FromTime = time.Now().Add(-30 * time.Minute)
	}
	setDefault(&o.BatchSize, 1)
	setDefault(&o.PullBatch, 32)
	setDefault(&o.MaxQueueMessages, 1000)
	setDefault(&o.MaxQueueBytes, 100<<20)
	setDefault(&o.MaxBodyBytes, 16<<20)
	setDefault(&o.Suspend, 15*time.Second)
	setDefault(&o.RetryInterval, time.Second)
	setDefault(&o.PullErrorInterval, 3*time.Second)
	setDefault(&o.RebalanceInterval, 20*time.Second)
	setDefault(&o.CommitInterval, 5*time.Second)
	return o, nil
}

// A PushConsumer is one member of a consumer group in clustering mode: it shares
// the queues of the subscribed topics with the other members, consumes its own
// in order of their offsets, and commits how far it is. Every message is consumed
// at least once.
//
// A batch whose Listener fails is repeated here, for ever, and holds up its
// queue: it is not sent back to the broker's retry topic. Messages that other
// members sent back there are consumed. Client.Consume has retries, dead letters and
// queue locks, and is the better choice for new programs.
type PushConsumer struct {
	m   *member
	ran atomic.Bool
}

// NewPushConsumer checks o; Run does the rest.
func NewPushConsumer(c *Client, o PushOptions) (*PushConsumer, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("consumer options: %w", err)
	}
	options := memberOptions{
		group: o.Group, consumeType: protocol.ConsumePassively, from: o.FromWhere, fromTime: o.FromTime, strategy: o.Strategy,
		selfRun: true, ordered: true,
		limits:    cacheLimits{queueMessages: o.MaxQueueMessages, queueBytes: o.MaxQueueBytes},
		pullBatch: o.PullBatch, maxBodyBytes: o.MaxBodyBytes, longPoll: o.Suspend,
		pullErrorInterval: o.PullErrorInterval, rebalanceInterval: o.RebalanceInterval, commitInterval: o.CommitInterval,
	}
	for _, topic := range slices.Sorted(maps.Keys(o.Subscriptions)) {
		options.subscriptions = append(options.subscriptions, Subscription{Topic: topic, Tags: o.Subscriptions[topic]})
	}
	m, err := newMember(c, options)
	if err != nil {
		return nil, fmt.Errorf("consumer options: %w", err)
	}
	d := &dispatcher{listener: o.Listener, batchSize: o.BatchSize, concurrency: unlimited, maxRetries: unlimited, retryInterval: o.RetryInterval}
	d.attach(m)
	return &PushConsumer{m: m}, nil
}

// Run consumes until ctx ends or the client stops. It then waits for the Listener's running calls,
// commits and leaves the group. It needs the client's Run, which waits for it, and must be called
// only once. It fails with ErrDenied for wrong credentials.
func (p *PushConsumer) Run(ctx context.Context) error {
	if p.ran.Swap(true) {
		return errors.New("the consumer has run already")
	}
	if err := p.m.open(ctx); err != nil {
		p.ran.Store(false)
		if ctx.Err() != nil && errors.Is(err, ErrClosed) {
			return nil
		}
		return err
	}
	p.m.run(0)
	return p.m.failure()
}

// RebalanceNow divides the queues again without waiting for the interval.
func (p *PushConsumer) RebalanceNow() { p.m.wake.Notify() }

// Queues returns the queues that the consumer owns now, sorted.
func (p *PushConsumer) Queues() []protocol.MessageQueue { return p.m.owned() }
