package groups

import (
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

const (
	// maxRetryQueues bounds the queues that a heartbeat creates in a retry topic.
	maxRetryQueues = 1024
	// maxListed bounds the waits of a retry policy and the subscriptions in a group's settings.
	maxListed = 1024
	// maxRetryWait is ten years in ms, the longest delay that a broker accepts by default.
	maxRetryWait = 10 * 365 * 86_400_000
)

// check returns the *protocol.Error for settings that must not be stored, or nil.
func check(c *protocol.SubscriptionGroupConfig) error {
	if err := message.ValidateGroup(c.GroupName); err != nil {
		return protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	for _, part := range [...]func(*protocol.SubscriptionGroupConfig) error{checkValues, checkAttributes, checkPolicy, checkSubscriptions} {
		if err := part(c); err != nil {
			return protocol.Errorf(protocol.InvalidParameter, "group[%s]: %v", c.GroupName, err)
		}
	}
	return nil
}

func checkValues(c *protocol.SubscriptionGroupConfig) error {
	switch {
	case c.RetryQueueNums < 0 || c.RetryQueueNums > maxRetryQueues:
		return fmt.Errorf("retryQueueNums is %d, want 0 to %d", c.RetryQueueNums, maxRetryQueues)
	case c.RetryMaxTimes < -1:
		return fmt.Errorf("retryMaxTimes is %d, want -1 or more", c.RetryMaxTimes)
	case c.BrokerID < 0:
		return fmt.Errorf("brokerId is %d, want 0 or more", c.BrokerID)
	case c.WhichBrokerWhenConsumeSlowly < 0:
		return fmt.Errorf("whichBrokerWhenConsumeSlowly is %d, want 0 or more", c.WhichBrokerWhenConsumeSlowly)
	case c.ConsumeTimeoutMinute < 0:
		return fmt.Errorf("consumeTimeoutMinute is %d, want 0 or more", c.ConsumeTimeoutMinute)
	case c.GroupSysFlag < 0:
		return fmt.Errorf("groupSysFlag is %d, want 0 or more", c.GroupSysFlag)
	}
	return nil
}

func checkPolicy(c *protocol.SubscriptionGroupConfig) error {
	p := c.GroupRetryPolicy
	if p == nil {
		return nil
	}
	if p.Type != "" && p.Type != protocol.RetryCustomized && p.Type != protocol.RetryExponential {
		return fmt.Errorf("groupRetryPolicy has the type %.32q, want %s or %s", p.Type, protocol.RetryCustomized, protocol.RetryExponential)
	}
	var waits []int64
	if list := p.CustomizedRetryPolicy; list != nil {
		if waits = slices.Clip(list.Next); len(waits) > maxListed {
			return fmt.Errorf("groupRetryPolicy lists %d waits, want at most %d", len(waits), maxListed)
		}
	}
	if e := p.ExponentialRetryPolicy; e != nil {
		if waits = append(waits, e.Initial, e.Max); e.Multiplier < 0 {
			return fmt.Errorf("groupRetryPolicy has the multiplier %d, want 0 or more", e.Multiplier)
		}
	}
	for _, wait := range waits {
		if wait < 0 || wait > maxRetryWait {
			return fmt.Errorf("groupRetryPolicy has a wait of %d ms, want 0 to ten years", wait)
		}
	}
	return nil
}

func checkSubscriptions(c *protocol.SubscriptionGroupConfig) error {
	if n := len(c.SubscriptionDataSet); n > maxListed {
		return fmt.Errorf("subscriptionDataSet has %d entries, want at most %d", n, maxListed)
	}
	for _, s := range c.SubscriptionDataSet {
		if err := message.ValidateTopic(s.Topic); err != nil {
			return fmt.Errorf("subscriptionDataSet: %w", err)
		}
	}
	return nil
}
