package broker

import (
	"strconv"

	"github.com/sluicemq/sluice/protocol/message"
)

// applyPriority moves a new single message to the queue of its priority, or to the last write queue if the priority is
// higher, and sets t.prioritized. As on Apache's broker, the topic's type does not matter, and a negative or malformed
// priority has no effect. A transaction, a delay or an ordering key takes precedence: the message then keeps its queue
// and loses the property, so that no broker to which it is forwarded moves it later.
//
// Forwarded messages move too. Their cursor belongs to the sidecar's queue, not to this broker's, so each is still stored once.
func (s *staging) applyPriority(m *message.Message, t *traits, kind messageKind) {
	if kind == batchEntry || kind == releasedMessage {
		return
	}
	priority, err := strconv.ParseInt(string(t.priority), 10, 32)
	if err != nil || priority < 0 {
		return
	}
	if t.half || t.timer || t.hasLevel || t.ordered {
		s.unprioritized = message.AppendPropertiesWithout(s.unprioritized[:0], m.Properties, message.PropertyPriority)
		m.Properties = s.unprioritized
		return
	}
	if topic, ok := s.topics.Get(m.Topic); ok && !isGroupTopic(m.Topic) && topic.Mapping == nil { // retries, dead letters and logical queues have no order of priority
		m.QueueID, t.prioritized = min(int32(priority), max(topic.WriteQueueNums-1, 0)), true
	}
}
