package grpcapi

import (
	"context"
	"math"
	"time"

	"github.com/aperturerobotics/protobuf-go-lite/types/known/durationpb"

	"github.com/sluicemq/sluice/internal/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

type groupKey struct{ group, address string }

func checkGroup(name string) error {
	if err := message.ValidateGroup(name); err != nil {
		return failf(rmqv2.Code_ILLEGAL_CONSUMER_GROUP, "%v", err)
	}
	return nil
}

// group returns the configuration of a group at the first of a topic's brokers that responds. Without a route it
// asks the engine.
func (s *session) group(ctx context.Context, name string, r *route) (config *protocol.SubscriptionGroupConfig, err error) {
	if r != nil {
		for _, b := range r.brokers {
			if b.address == "" {
				continue
			}
			if config, err = s.groupAt(ctx, name, b.address); err == nil {
				return config, nil
			}
		}
	}
	if err != nil {
		return nil, err
	}
	return s.groupAt(ctx, name, engineAddress)
}

// groupAt returns the configuration of a group at one broker, or the one with which a first pop creates it.
func (s *session) groupAt(ctx context.Context, name, address string) (*protocol.SubscriptionGroupConfig, error) {
	if err := checkGroup(name); err != nil {
		return nil, err
	}
	return s.groups.get(ctx, s, groupKey{name, address}, s.loadGroup)
}

func (s *session) loadGroup(ctx context.Context, key groupKey) (*protocol.SubscriptionGroupConfig, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*lookupTimeout)
	defer cancel()
	config, err := requestJSON[protocol.SubscriptionGroupConfig](ctx, s, key.address, protocol.GetSubscriptionGroupConfig,
		&protocol.GetSubscriptionGroupConfigRequest{Group: key.group})
	if hasCode(err, protocol.SubscriptionGroupNotExist) {
		return new(protocol.NewSubscriptionGroupConfig(key.group)), nil
	}
	return config, err
}

// maxAttempts returns how often a group gets a message before it becomes a dead letter.
func maxAttempts(group *protocol.SubscriptionGroupConfig) int32 {
	if group.RetryMaxTimes < 0 || group.RetryMaxTimes == math.MaxInt32 {
		return math.MaxInt32
	}
	return group.RetryMaxTimes + 1
}

// retryPolicy returns the pauses that a group's push consumers make between attempts.
func retryPolicy(group *protocol.SubscriptionGroupConfig) *rmqv2.RetryPolicy {
	policy, pauses := &rmqv2.RetryPolicy{MaxAttempts: maxAttempts(group)}, new(rmqv2.CustomizedBackoff)
	policy.Strategy = &rmqv2.RetryPolicy_CustomizedBackoff{CustomizedBackoff: pauses}
	switch own := group.GroupRetryPolicy; {
	case own != nil && own.Type == protocol.RetryExponential && own.ExponentialRetryPolicy != nil:
		e := own.ExponentialRetryPolicy
		policy.Strategy = &rmqv2.RetryPolicy_ExponentialBackoff{ExponentialBackoff: &rmqv2.ExponentialBackoff{
			Initial: millis(e.Initial), Max: millis(e.Max), Multiplier: float32(e.Multiplier),
		}}
	case own != nil && own.Type != protocol.RetryExponential && own.CustomizedRetryPolicy != nil && len(own.CustomizedRetryPolicy.Next) > 0:
		for _, pause := range own.CustomizedRetryPolicy.Next {
			pauses.Next = append(pauses.Next, millis(pause))
		}
	default:
		var levels message.DelayLevels
		for level := range levels.Max() {
			pauses.Next = append(pauses.Next, durationpb.New(levels.Of(level+1)))
		}
	}
	return policy
}

// millis returns a pause that a consumer can ask for as its invisible duration.
func millis(ms int64) *durationpb.Duration {
	return durationpb.New(time.Duration(min(max(ms, 0), maxInvisible.Milliseconds())) * time.Millisecond)
}
