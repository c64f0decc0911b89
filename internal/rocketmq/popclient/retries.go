package popclient

import (
	"math"

	"github.com/sluicemq/sluice/broker/retry"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// MaxAttempts returns how often a group gets a message before it becomes a dead letter.
func MaxAttempts(group *protocol.SubscriptionGroupConfig) int32 {
	if group.RetryMaxTimes < 0 || group.RetryMaxTimes == math.MaxInt32 {
		return math.MaxInt32
	}
	return group.RetryMaxTimes + 1
}

// Pauses returns the pauses of a policy in ms, and its exponential form if it has one. A nil policy has the default delay levels.
func Pauses(own *protocol.GroupRetryPolicy) (list []int64, exponential *protocol.ExponentialRetryPolicy) {
	var levels message.DelayLevels
	switch {
	case own != nil && own.Type == protocol.RetryExponential && own.ExponentialRetryPolicy != nil:
		for attempt := range int32(32) {
			pause, _ := retry.Wait(own, attempt)
			list = append(list, pause)
		}
		return list, own.ExponentialRetryPolicy
	case own != nil && own.Type != protocol.RetryExponential && own.CustomizedRetryPolicy != nil && len(own.CustomizedRetryPolicy.Next) > 0:
		return own.CustomizedRetryPolicy.Next, nil
	}
	for level := range levels.Max() {
		list = append(list, levels.Of(level+1).Milliseconds())
	}
	return list, nil
}
