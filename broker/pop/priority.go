package pop

import (
	"math/rand/v2"

	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/protocol"
)

// followsPriorities decides whether the current pop serves higher queues first. The group's priority factor
// is the percentage of the unordered pops of a priority topic that do.
func (t *taker) followsPriorities(topic *topics.Topic) bool {
	if t.want.ordered || topic.Attributes[protocol.AttributeMessageType] != protocol.TopicPriority {
		return false
	}
	group, ok := t.Groups.Get(t.want.group)
	return !ok || rand.IntN(protocol.MaxPriorityFactor) < group.PriorityFactor()
}

// takeByPriority takes from the highest queue down, and from the retry topics last.
func (t *taker) takeByPriority(topic *topics.Topic) {
	high, low := topic.ReadQueueNums-1, int32(0)
	if t.want.queue >= 0 {
		high, low = t.want.queue, t.want.queue
	}
	for id := high; id >= low; id-- {
		t.takeFrom(topic.Name, id)
		// A small message must not overtake a more urgent one that did not fit into the response.
		t.full = t.count > 0 && t.rest > 0
	}
	t.takeRetries()
}
