package transaction

import (
	"strconv"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// Group is the consumer group whose offsets tell how far the half and the op topic are done.
const Group = "CID_RMQ_SYS_TRANS"

// opTag marks the op records that end transactions; there are no others.
const opTag = "d"

// Halves readdresses messages of open transactions to the half topic.
type Halves struct{}

var errNoGroup = protocol.Errorf(protocol.MessageIllegal,
	"a message of a transaction needs the property %s: its producers are asked what becomes of it", message.PropertyProducerGroup)

// SetAside sends m to the half topic. A message that is there already, or that was given up,
// stays where it is. The properties are appended to in place.
func (Halves) SetAside(m *message.Message) error {
	if m.Topic == message.TopicTransactionHalf || m.Topic == message.TopicTransactionCheckMax {
		return nil
	}
	if _, ok := message.Property(m.Properties, message.PropertyProducerGroup); !ok {
		return errNoGroup
	}
	if key, ok := message.Property(m.Properties, message.PropertyUniqueKey); ok {
		m.Properties = message.AppendProperty(m.Properties, message.PropertyTransactionID, string(key))
	}
	m.Properties = message.AppendProperty(m.Properties, message.PropertyRealTopic, m.Topic)
	m.Properties = message.AppendProperty(m.Properties, message.PropertyRealQueueID, strconv.Itoa(int(m.QueueID)))
	m.SysFlag &^= message.TransactionMask
	m.Topic, m.QueueID = message.TopicTransactionHalf, 0
	return nil
}

// inOwnTopic tells a half message as RocketMQ 3 stored it: marked as prepared, in its own
// topic and in no queue.
func inOwnTopic(v *message.View) bool {
	return v.SysFlag().Transaction() == message.TransactionPrepared
}

func isHalf(v *message.View) bool {
	return inOwnTopic(v) || v.SysFlag().Transaction() == 0 && string(v.Topic()) == message.TopicTransactionHalf
}

// topicOf is where a half message goes when it is committed.
func topicOf(v *message.View) []byte {
	if topic, ok := message.Property(v.Properties(), message.PropertyRealTopic); ok && !inOwnTopic(v) {
		return topic
	}
	return v.Topic()
}

// asCommitted makes of a half message what its consumers get, with the properties that are not
// of the transaction appended to props.
func asCommitted(half *message.Message, props []byte) (m message.Message, used []byte) {
	m = *half
	m.SysFlag = m.SysFlag&^message.TransactionMask | message.TransactionCommit
	m.PreparedTransactionOffset = half.PhysicalOffset
	from := len(props)
	message.EachProperty(half.Properties, func(name, value []byte) bool {
		switch string(name) {
		case message.PropertyRealTopic:
			if half.Topic == message.TopicTransactionHalf && m.Topic != string(value) {
				m.Topic = string(value)
			}
		case message.PropertyRealQueueID:
			if n, err := strconv.ParseInt(string(value), 10, 32); err == nil && half.Topic == message.TopicTransactionHalf {
				m.QueueID = int32(n)
			}
		case message.PropertyTransactionPrepared, message.PropertyTransactionCheckTimes, message.PropertyTransactionPreparedOffset:
		default:
			props = append(props, name...)
			props = append(props, 0x01)
			props = append(props, value...)
			props = append(props, 0x02)
		}
		return true
	})
	m.Properties = props[from:len(props):len(props)]
	return m, props
}
