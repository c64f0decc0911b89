package delay

import (
	"strconv"

	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// ask is what the properties of a message say of its time.
type ask struct {
	level                    []byte
	seconds, millis, deliver []byte
	timed                    bool // it waited for its time already
	marked                   bool // it has properties of an earlier wait; see isStepProperty
	enqueued                 bool // it has TIMER_ENQUEUE_MS
	recall                   bool // it takes back another one
}

func (a *ask) read(props []byte) {
	message.EachProperty(props, func(name, value []byte) bool {
		switch string(name) {
		case message.PropertyDelay:
			a.level = value
		case message.PropertyTimerDelaySeconds:
			a.seconds = value
		case message.PropertyTimerDelayMillis:
			a.millis = value
		case message.PropertyTimerDeliverMillis:
			a.deliver = value
		case message.PropertyTimerOutMillis:
			a.timed = true
		case message.PropertyTimerEnqueueMillis:
			a.enqueued = true
		case duetime.PropertyNotBefore, propertyWaitsSince, propertyFirstOut:
			a.marked = true
		case message.PropertyTimerDeleteUniqueKey:
			a.recall = true
		}
		return true
	})
}

// takeAsk reads the delay of a new message, and removes the marks that it has copied from another.
func takeAsk(m *message.Message) (a ask) {
	a.read(m.Properties)
	if a.marked {
		m.Properties = message.AppendPropertiesIf(nil, m.Properties, func(name []byte) bool { return !isStepProperty(name) })
	}
	return a
}

// SetAside readdresses a message that asks for later delivery to where it waits, as
// Apache's broker does: a level goes before any time, and a time that is over asks for
// nothing. The error is the answer to its sender. It may run at any time.
func (s *Scheduler) SetAside(m *message.Message) error {
	if m.Topic == message.TopicSchedule || m.Topic == message.TopicWheelTimer {
		return nil // it waits there already
	}
	a := takeAsk(m)
	level, err := a.levelNumber()
	if level > 0 {
		level = min(level, s.o.Levels.Max())
		err = readdress(m, message.TopicSchedule, int32(level-1), message.PropertyDelay, int64(level))
		clocks := s.o.readClocks()
		m.Properties = s.o.appendMark(m.Properties, propertyWaitsSince, clocks.millis(), clocks)
		return err
	}
	if err != nil || !a.wantsTimer() {
		return err
	}
	clocks := s.o.readClocks()
	now := clocks.millis()
	deliver, err := a.time(now)
	if err == nil {
		err = s.checkTime(&a, deliver, now)
	}
	if err != nil || deliver <= now {
		return err
	}
	err = readdress(m, message.TopicWheelTimer, 0, message.PropertyTimerOutMillis, outOf(deliver, a.recall))
	if a.relative() {
		m.Properties = s.o.appendMark(m.Properties, duetime.PropertyNotBefore, deliver, clocks)
	}
	return err
}

// levelNumber returns the delay level; 0 or less means none.
func (a *ask) levelNumber() (int, error) {
	if len(a.level) == 0 {
		return 0, nil
	}
	level, err := strconv.ParseInt(string(a.level), 10, 32)
	if err != nil {
		return 0, protocol.Errorf(protocol.MessageIllegal, "property DELAY is %.64q, want a level", a.level)
	}
	return int(level), nil
}

// wantsTimer reports whether the message has a time for which it has not waited yet.
func (a *ask) wantsTimer() bool {
	return !a.timed && (a.seconds != nil || a.millis != nil || a.deliver != nil)
}

// checkTime rejects a delivery time that is too far ahead, and a recall that comes too late.
func (s *Scheduler) checkTime(a *ask, deliver, now int64) error {
	switch {
	case deliver <= now && a.recall:
		return protocol.Errorf(protocol.MessageIllegal, "the message to be taken back was due %d ms ago", now-deliver)
	case deliver-now > s.o.MaxDelay.Milliseconds():
		// Senders parse the milliseconds, which are in the words of Apache's broker.
		return protocol.Errorf(protocol.MessageIllegal, "timer message illegal, the delay time should not be bigger than the max delay %dms (%s)",
			s.o.MaxDelay.Milliseconds(), s.o.MaxDelay)
	}
	return nil
}

// time is when the message wants to be delivered, ms since 1970.
func (a *ask) time(now int64) (int64, error) {
	name, text, unit, from := message.PropertyTimerDeliverMillis, a.deliver, int64(1), int64(0)
	if a.millis != nil {
		name, text, from = message.PropertyTimerDelayMillis, a.millis, now
	}
	if a.seconds != nil {
		name, text, unit, from = message.PropertyTimerDelaySeconds, a.seconds, 1000, now
	}
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return 0, protocol.Errorf(protocol.MessageIllegal, "timer message illegal, %.64q is not a time: property %s must be a whole number", text, name)
	}
	const most = int64(1) << 53 // no clock gets there, and sums do not overflow
	return from + max(min(n, most/unit), -most/unit)*unit, nil
}

// readdress sends a message to where it waits, with one property that says for what, in
// place of all others that say so.
func readdress(m *message.Message, topic string, queue int32, name string, value int64) error {
	props := make([]byte, 0, len(m.Properties)+len(m.Topic)+128)
	props = message.AppendPropertiesIf(props, m.Properties, func(n []byte) bool {
		switch string(n) {
		case name, message.PropertyDelay, message.PropertyRealTopic, message.PropertyRealQueueID, propertyRolledFrom:
			return false
		case message.PropertyTimerDelaySeconds, message.PropertyTimerDelayMillis, message.PropertyTimerDeliverMillis:
			return topic != message.TopicSchedule
		}
		return true
	})
	props = message.AppendProperty(props, message.PropertyRealTopic, m.Topic)
	props = message.AppendProperty(props, message.PropertyRealQueueID, strconv.Itoa(int(m.QueueID)))
	m.Properties = message.AppendProperty(props, name, strconv.FormatInt(value, 10))
	m.Topic, m.QueueID = topic, queue
	if len(m.Properties) > message.MaxPropertiesLen-roomForWait {
		return protocol.Errorf(protocol.MessageIllegal, "properties of %d bytes leave no space for a delay", len(m.Properties))
	}
	return nil
}

// outOf is the property TIMER_OUT_MS of a message that is to be delivered at a time.
// Apache's broker writes whole seconds there and delivers when the second is over, so a
// whole second stands for the whole of it. A recall has that of the message it is for.
func outOf(deliver int64, recall bool) int64 {
	out := deliver - 1
	if out%1000 == 0 && !recall {
		out++
	}
	return out
}

// dueOf is when a message with that property may be delivered at the earliest.
func dueOf(out int64) int64 {
	if out%1000 == 0 {
		return out + 1000
	}
	return out + 1
}
