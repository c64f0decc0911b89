package retry

import (
	"strconv"

	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/protocol/message"
)

// Popped returns the properties for the copy of a popped message that a group did not acknowledge.
// The copy does not wait. Its level is in duetime.PropertyLevel, from which the store restores DELAY.
func Popped(m *message.Message, group string) []byte {
	props := appendHistory(make([]byte, 0, len(m.Properties)+64), m, group)
	text, _ := m.Property(message.PropertyDelay)
	if level, err := strconv.Atoi(text); err == nil && level > 0 {
		props = message.AppendProperty(props, duetime.PropertyLevel, text)
	}
	return props
}

// DeadLetter returns the properties of a message that a client has sent to its retry topic once too often.
func DeadLetter(props []byte) []byte {
	p := properties{text: Strip(nil, props), limit: message.MaxPropertiesLen - message.CRCSuffixLen}
	p.add(message.PropertyDelay, "-1")
	return p.text
}

// appendHistory appends the properties of a delivered message that its next copy keeps. As on Apache's
// broker, they include the marks of its transaction and of a timer that it has waited for. Nothing
// among them makes the copy wait.
func appendHistory(dst []byte, m *message.Message, group string) []byte {
	_, waited := message.Property(m.Properties, message.PropertyTimerOutMillis)
	keepTime := waited && m.Topic != message.RetryTopic(group) // there the time is a retry policy's
	return message.AppendPropertiesIf(dst, m.Properties, func(name []byte) bool {
		switch string(name) {
		case message.PropertyTimerDelaySeconds, message.PropertyTimerDelayMillis, message.PropertyTimerDeliverMillis:
			return keepTime
		case message.PropertyDelay, duetime.PropertyLevel, message.PropertyTimerRollTimes, message.PropertyTimerDeleteUniqueKey:
			return false
		case message.PropertyTransactionPrepared:
			return true
		}
		return !firstCopyOnly(name)
	})
}

func withoutTimer(props []byte) []byte {
	return message.AppendPropertiesIf(nil, props, func(name []byte) bool { return !isTimer(name) })
}

// Strip appends props without any property of a delay, a transaction or a light queue.
func Strip(dst, props []byte) []byte {
	return message.AppendPropertiesIf(dst, props, func(name []byte) bool {
		switch string(name) {
		case message.PropertyDelay, duetime.PropertyLevel, message.PropertyRealTopic, message.PropertyRealQueueID:
			return false
		}
		return !isTimer(name) && !firstCopyOnly(name)
	})
}

// Keep appends the properties of a copy that a client sends to its retry topic, including its delay.
func Keep(dst, props []byte) []byte {
	return message.AppendPropertiesIf(dst, props, func(name []byte) bool { return !firstCopyOnly(name) })
}

func isTimer(name []byte) bool {
	switch string(name) {
	case message.PropertyTimerDelaySeconds, message.PropertyTimerDelayMillis, message.PropertyTimerDeliverMillis,
		message.PropertyTimerOutMillis, message.PropertyTimerEnqueueMillis, message.PropertyTimerDequeueMillis,
		message.PropertyTimerRollTimes, message.PropertyTimerDelayLevel, message.PropertyTimerDeleteUniqueKey:
		return true
	}
	return false
}

// firstCopyOnly reports whether a property must not act on a retry: the message's transaction has
// ended, and its light queues are those of all groups.
func firstCopyOnly(name []byte) bool {
	switch string(name) {
	case message.PropertyTransactionPrepared, message.PropertyPopCheckPoint,
		message.PropertyInnerMultiDispatch, message.PropertyInnerMultiQueueOffset:
		return true
	}
	return false
}
