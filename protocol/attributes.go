package protocol

import "strconv"

// Names of attributes. In a request to change one, the name follows "+" to set it or "-" to remove it.
const (
	// AttributeMessageType is the type of a topic, such as TopicFIFO.
	AttributeMessageType = "message.type"
	// AttributePriorityFactor is the percentage of a group's pops that follow the priorities of a TopicPriority topic.
	AttributePriorityFactor = "priority.factor"
)

// Values of AttributeMessageType.
const (
	TopicNormal      = "NORMAL"
	TopicFIFO        = "FIFO"
	TopicDelay       = "DELAY"
	TopicTransaction = "TRANSACTION"
	TopicPriority    = "PRIORITY"
	TopicMixed       = "MIXED"
)

// MaxPriorityFactor is the largest value of AttributePriorityFactor, and its default.
const MaxPriorityFactor = 100

// PriorityFactor returns the group's AttributePriorityFactor, or the default if that is absent or malformed.
func (c *SubscriptionGroupConfig) PriorityFactor() int {
	if text, ok := c.Attributes[AttributePriorityFactor]; ok {
		if factor, err := strconv.Atoi(text); err == nil {
			return factor
		}
	}
	return MaxPriorityFactor
}
