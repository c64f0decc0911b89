package jetstream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// Error codes of nats-server for which the client has no constants.
const (
	codeWorkQueueNeedsDeliverAll jetstream.ErrorCode = 10101
	codeMaxAckPendingExceeded    jetstream.ErrorCode = 10121
)

// openDurable returns the downlink's durable consumer, and creates it if it is missing. The limits
// of an existing consumer are never changed.
func (c *consumer) openDurable(ctx context.Context, js jetstream.JetStream) (jetstream.Consumer, error) {
	durable, err := js.Consumer(ctx, c.Stream, c.Group)
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		return c.createDurable(ctx, js)
	} else if err != nil {
		return nil, err
	}
	config := durable.CachedInfo().Config
	if config.AckPolicy != jetstream.AckExplicitPolicy && config.AckPolicy != jetstream.AckAllPolicy {
		return nil, fmt.Errorf("its ack policy is %s, which can lose messages; use a consumer with explicit acknowledgements", config.AckPolicy)
	}
	if slices.Equal(filtersOf(config), []string{c.From}) && config.MaxDeliver < 0 && !config.HeadersOnly {
		return durable, nil
	}
	updated, err := c.updateDurable(ctx, js, config)
	if err == nil {
		return updated, nil
	}
	if _, rejected := errors.AsType[*jetstream.APIError](err); !rejected && !errors.Is(err, nats.ErrPermissionViolation) {
		return nil, err
	}
	switch {
	case config.HeadersOnly:
		return nil, fmt.Errorf("it delivers headers only and cannot be updated: %w", err)
	case config.MaxDeliver == 1:
		return nil, fmt.Errorf("its max_deliver of 1 loses messages when a connection breaks, and it cannot be updated: %w", err)
	case !slices.ContainsFunc(filtersOf(config), func(filter string) bool { return subjectsOverlap(filter, c.From) }):
		return nil, fmt.Errorf("its filter %v excludes %s and cannot be updated: %w", filtersOf(config), c.From, err)
	}
	c.Logger().Warn("cannot update the consumer; using its own filter and max_deliver",
		"filter", filtersOf(config), "max_deliver", config.MaxDeliver, "err", err)
	return durable, nil
}

// createDurable creates the consumer. If the server has dropped an earlier one, the new consumer
// starts after the last message.
func (c *consumer) createDurable(ctx context.Context, js jetstream.JetStream) (jetstream.Consumer, error) {
	config := jetstream.ConsumerConfig{Durable: c.Group, FilterSubject: c.From, AckWait: ackWait, MaxAckPending: pullBatch, MaxDeliver: -1}
	if c.last.Known() { // by time, because sequences restart when a stream is recreated
		start := time.Unix(0, c.last.Stored+1).UTC()
		config.DeliverPolicy, config.OptStartTime = jetstream.DeliverByStartTimePolicy, &start
	}
	for {
		durable, err := js.CreateOrUpdateConsumer(ctx, c.Stream, config)
		rejection, rejected := errors.AsType[*jetstream.APIError](err)
		switch {
		case rejected && rejection.ErrorCode == codeMaxAckPendingExceeded && config.MaxAckPending > 1:
			config.MaxAckPending /= 2 // reading the stream's, account's and server's limits would need more rights
		case rejected && rejection.ErrorCode == codeWorkQueueNeedsDeliverAll && config.OptStartTime != nil:
			config.DeliverPolicy, config.OptStartTime = jetstream.DeliverAllPolicy, nil // it keeps no acknowledged message
		case err == nil && c.at.Consumer != 0: // the position stays in force
			c.at.Consumer = durable.CachedInfo().Created.UnixNano()
			return durable, nil
		default:
			return durable, err
		}
	}
}

// updateDurable sets the filter and removes the settings that can lose data. If the user may not
// update the consumer, it returns nats.ErrPermissionViolation and the session continues.
// With max_deliver, the server stops delivering a message after that many attempts, even if all were lost on the link.
// With headers_only, it leaves out the body.
func (c *consumer) updateDurable(ctx context.Context, js jetstream.JetStream, config jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	config.FilterSubject, config.FilterSubjects, config.MaxDeliver, config.HeadersOnly = c.From, nil, -1, false
	return deniable(ctx, c, c.Stream+"."+c.Group, func(ctx context.Context) (jetstream.Consumer, error) {
		return js.CreateOrUpdateConsumer(ctx, c.Stream, config)
	})
}

func filtersOf(config jetstream.ConsumerConfig) []string {
	switch {
	case len(config.FilterSubjects) > 0:
		return config.FilterSubjects
	case config.FilterSubject != "":
		return []string{config.FilterSubject}
	}
	return []string{">"}
}

// subjectsOverlap reports whether some subject matches both patterns.
func subjectsOverlap(a, b string) bool {
	for {
		tokenA, restA, moreA := strings.Cut(a, ".")
		tokenB, restB, moreB := strings.Cut(b, ".")
		switch {
		case tokenA == ">" || tokenB == ">":
			return true
		case tokenA != tokenB && tokenA != "*" && tokenB != "*":
			return false
		case !moreA || !moreB:
			return moreA == moreB
		}
		a, b = restA, restB
	}
}
