package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
)

const (
	maxPopBatch      = 32 // brokers reject more
	minInvisibleTime = time.Second
	maxInvisibleTime = 7 * 24 * time.Hour
)

// PopOptions configure NewPopConsumer. Group and Subscriptions are required.
type PopOptions struct {
	Group         string
	Subscriptions []Subscription

	// FromWhere applies only while the group has no offset in a topic. The default is FromLast,
	// or FromTimestamp if FromTime is set.
	FromWhere FromWhere
	FromTime  time.Time

	// InvisibleTime is how long a received message is hidden from the group. The broker delivers it again
	// unless it is acknowledged by then. It may be 1 s to 7 days. Default: 1 minute.
	InvisibleTime time.Duration
	// BatchSize is the most messages that one Receive returns, up to the default of 32.
	BatchSize int
	// MaxBytes bounds the decompressed messages that one Receive returns, which one message may exceed. If a pop
	// brings more, the rest waits compressed for the next Receive, and later pops ask for fewer. Default: 16 MiB.
	MaxBytes int
	// MaxBodyBytes is as in ConsumerOptions.
	MaxBodyBytes int
}

// A PopConsumer receives messages that the broker hands out one by one, to any number of consumers and in no
// particular order. It owns no queues and prefetches nothing. All methods are safe for concurrent use.
type PopConsumer struct {
	m             *member
	invisibleTime time.Duration
	batchSize     int
	sources       popSources
	surplus       popSurplus
	started       map[string]bool // topics whose start offsets are stored; guarded by m.rebalancing
}

// NewPopConsumer joins a consumer group, with the same errors as Consume. All members of the group must pop.
func (c *Client) NewPopConsumer(ctx context.Context, o PopOptions) (*PopConsumer, error) {
	p, err := newPopConsumer(c, o)
	if err != nil {
		return nil, fmt.Errorf("pop options: %w", err)
	}
	if err := p.m.join(ctx); err != nil {
		return nil, err
	}
	return p, nil
}

func newPopConsumer(c *Client, o PopOptions) (*PopConsumer, error) {
	p := &PopConsumer{
		invisibleTime: cmp.Or(o.InvisibleTime, time.Minute), batchSize: cmp.Or(o.BatchSize, maxPopBatch), started: map[string]bool{},
		surplus: popSurplus{added: wake.NewSignal()},
	}
	if p.invisibleTime < minInvisibleTime || p.invisibleTime > maxInvisibleTime {
		return nil, fmt.Errorf("InvisibleTime %v is not between %v and %v", o.InvisibleTime, minInvisibleTime, maxInvisibleTime)
	}
	if p.batchSize < 1 || p.batchSize > maxPopBatch {
		return nil, fmt.Errorf("BatchSize %d is not between 1 and %d", o.BatchSize, maxPopBatch)
	}
	common := ConsumerOptions{
		Group: o.Group, Subscriptions: o.Subscriptions, FromWhere: o.FromWhere, FromTime: o.FromTime,
		MaxBytes: o.MaxBytes, MaxBodyBytes: o.MaxBodyBytes,
	}
	options, err := common.memberOptions(c, protocol.ConsumePop)
	if err != nil {
		return nil, err
	}
	if p.m, err = newMember(c, options); err != nil {
		return nil, err
	}
	p.m.cache.notify, p.m.popFrom = func() {}, p.useRoute
	return p, nil
}

// useRoute makes the readable brokers of a route the topic's sources. Each rebalance calls it.
func (p *PopConsumer) useRoute(ctx context.Context, sub *subscription, route *Route) error {
	if !p.started[sub.topic] {
		if _, err := p.m.groupMembers(ctx, route); errors.Is(err, ErrGroupNotFound) {
			return err
		}
		if err := p.checkStart(ctx, sub, route); err != nil {
			return err
		}
		p.started[sub.topic] = true
	} else {
		_, _ = p.m.queryMembers(ctx, route) // only to report different subscriptions
	}
	var brokers []string
	for _, q := range route.Read {
		brokers = append(brokers, q.BrokerName)
	}
	if route.static { // pops read physical queues, and a broker that leads no queue may have older messages
		brokers = slices.Sorted(maps.Keys(route.brokers))
	}
	p.sources.setBrokers(sub.topic, slices.Compact(brokers))
	return nil
}

// checkStart returns errPending while another member may still be storing the group's start offsets.
// A pop reads a queue that has no offset from its beginning.
func (p *PopConsumer) checkStart(ctx context.Context, sub *subscription, route *Route) error {
	if time.Since(sub.start.foundAt) >= startGrace {
		return nil
	}
	return inParallel(route.Read, func(q Queue) error {
		if _, known, _ := p.m.offsets.load(ctx, q); !known {
			return errPending
		}
		return nil
	})
}

// Receive waits for messages and returns up to BatchSize of one topic. Their invisible time has just begun,
// unless MaxBytes kept them from an earlier call. Topics and brokers that have messages take turns.
//
// Receive retries while a broker is unreachable. It returns ErrDenied, ErrFilter, ErrGroupNotFound and
// ErrUnsupported, and may be called again after them. If ctx ends while messages are being fetched, Receive
// still returns them; it waits up to Options.CallTimeout for that.
func (p *PopConsumer) Receive(ctx context.Context) ([]*Message, error) {
	for {
		if p.m.ctx.Err() != nil {
			return nil, context.Cause(p.m.ctx)
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if ms := p.handOut(p.takeSurplus()); len(ms) > 0 {
			return p.received(ctx, ms), nil
		}
		step := p.sources.next()
		for source, pause := range step.watch {
			go p.watch(source, pause)
		}
		if step.failure != nil {
			return nil, step.failure
		}
		if step.pop == nil {
			select {
			case <-step.changed:
			case <-p.surplus.added:
			case <-ctx.Done():
			case <-p.m.ctx.Done():
			}
			continue
		}
		ms, err := p.receiveFrom(context.WithoutCancel(ctx), step.pop)
		if err != nil {
			return nil, err
		}
		if len(ms) > 0 {
			return p.received(ctx, ms), nil
		}
	}
}

// received runs the consume hooks and returns ms.
func (p *PopConsumer) received(ctx context.Context, ms []*Message) []*Message {
	_, after := p.m.c.beforeConsume(ctx, ms)
	after(nil)
	return ms
}

// Close leaves the group and makes Receive return ErrClosed. Messages that are not acknowledged are
// delivered again after their invisible time.
func (p *PopConsumer) Close() error { return p.m.close() }
