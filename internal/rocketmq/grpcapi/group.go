package grpcapi

import (
	"context"
	"slices"

	"github.com/aperturerobotics/protobuf-go-lite/types/known/durationpb"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/rocketmq/popclient"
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
		for _, address := range s.masters(r) {
			if config, err = s.groupAt(ctx, name, address); err == nil {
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
	return s.groups.get(ctx, s, groupKey{name, address}, s.shared.loadGroup)
}

func (s *session) loadGroup(ctx context.Context, key groupKey) (*protocol.SubscriptionGroupConfig, error) {
	config, err := requestJSON[protocol.SubscriptionGroupConfig](ctx, s, key.address, protocol.GetSubscriptionGroupConfig,
		&protocol.GetSubscriptionGroupConfigRequest{Group: key.group})
	if errcode.Is(err, protocol.SubscriptionGroupNotExist) {
		return new(protocol.NewSubscriptionGroupConfig(key.group)), nil
	}
	return config, err
}

// retryPolicy returns the pauses that a group's push consumers make between attempts. The Node.js SDK ignores a
// list, together with the number of attempts, and the Python SDK an exponential back-off. They get the other form.
func retryPolicy(group *protocol.SubscriptionGroupConfig, sdk protocol.Language) *rmqv2.RetryPolicy {
	list, exponential := popclient.Pauses(group.GroupRetryPolicy)
	policy := &rmqv2.RetryPolicy{MaxAttempts: popclient.MaxAttempts(group)}
	if sdk == protocol.LanguageNodeJS && exponential == nil { // it counts whole seconds
		first, last := max(list[0], 1000), max(slices.Max(list), 1000)
		exponential = &protocol.ExponentialRetryPolicy{Initial: first, Max: last, Multiplier: 2}
	}
	if exponential != nil && sdk != protocol.LanguagePython {
		policy.Strategy = &rmqv2.RetryPolicy_ExponentialBackoff{ExponentialBackoff: &rmqv2.ExponentialBackoff{
			Initial: millis(exponential.Initial), Max: millis(exponential.Max), Multiplier: float32(exponential.Multiplier),
		}}
		return policy
	}
	customized := new(rmqv2.CustomizedBackoff)
	for _, pause := range list {
		customized.Next = append(customized.Next, millis(pause))
	}
	policy.Strategy = &rmqv2.RetryPolicy_CustomizedBackoff{CustomizedBackoff: customized}
	return policy
}

// millis returns a pause that a consumer can ask for as its invisible duration.
func millis(ms int64) *durationpb.Duration {
	return durationpb.New(popclient.Invisible(ms))
}
