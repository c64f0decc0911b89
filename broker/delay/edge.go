package delay

import (
	"bytes"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	nodeclock "github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/protocol/message"
)

// PropertyLocal marks a record that is only for the local consumers of a sidecar, because the
// upstreams get another record of the same message.
const PropertyLocal = "SLUICE_LOCAL"

// Accept is SetAside for a sidecar. It replaces the delay of m, in any form, by an absolute time. A
// relative delay also gets duetime.PropertyNotBefore, so it keeps its length when the clock is set.
//
// Without forward, m is readdressed to the timer. With forward, m stays in its topic for an
// upstream that waits, and local is the copy that waits in the timer for local consumers. The
// caller must store both or neither, because Hidden is true for m from then on.
//
// A message that is already due is left in its topic. The error is the response to the producer.
func (s *Scheduler) Accept(m *message.Message, forward bool) (local *message.Message, err error) {
	if m.Topic == message.TopicSchedule || m.Topic == message.TopicWheelTimer {
		return nil, nil
	}
	a := takeAsk(m)
	marked := a.forwarded()
	a.timed = false // as for the forwarders, a delay counts even on a message that has waited before
	now := s.o.Now().UnixMilli()
	due, delayed, err := a.due(now, s.o.Levels)
	if err == nil && delayed {
		from := now
		if !a.relative() { // a clock that has not been set must not make the time look too far ahead
			from = max(now, min(nodeclock.AtLeastSet(time.UnixMilli(now)).UnixMilli(), due-1))
		}
		err = s.checkTime(&a, due, from)
	}
	switch {
	case err != nil:
		return nil, err
	case !delayed || due <= now:
		if marked { // only Accept may hide a record
			m.Properties = message.AppendPropertiesWithout(nil, m.Properties, message.PropertyTimerEnqueueMillis)
		}
		return nil, nil
	}
	m.Properties = withDueTime(m.Properties, due)
	if level, _ := a.levelNumber(); level > 0 {
		m.Properties = appendLevel(nil, m.Properties, min(level, s.o.Levels.Max()))
	}
	if a.relative() {
		m.Properties = duetime.AppendMark(m.Properties, time.Now().Add(time.Duration(due-now)*time.Millisecond))
	}
	if !forward {
		return nil, readdress(m, message.TopicWheelTimer, 0, message.PropertyTimerOutMillis, outOf(due, a.recall))
	}
	waiting := *m
	m.Properties = message.AppendProperty(m.Properties, message.PropertyTimerEnqueueMillis, strconv.FormatInt(now, 10))
	return localCopy(waiting, due, a.recall)
}

// relative reports whether the delay that counts is a duration.
func (a *ask) relative() bool {
	level, _ := a.levelNumber()
	return level > 0 || a.seconds != nil || a.millis != nil
}

// FitsTwice reports whether m and a local copy fit into one file of the log, as an atomic append needs.
func (s *Scheduler) FitsTwice(m *message.Message) bool {
	const overhead = 2048 // of a record, with room for the end of a transaction
	return 2*int64(len(m.Body)+len(m.Properties)+overhead) <= s.o.Spool.SegmentBytes()
}

// forwarded reports whether a record has a local copy in the timer: it entered a timer
// (TIMER_ENQUEUE_MS) and did not come out of one (TIMER_OUT_MS). Upstreams overwrite both.
func (a *ask) forwarded() bool { return a.enqueued && a.deliver != nil && !a.timed }

// due returns the delivery time of a message that was accepted at a time, both in ms since 1970.
// A level takes precedence, as in SetAside.
func (a *ask) due(accepted int64, levels message.DelayLevels) (due int64, delayed bool, err error) {
	level, err := a.levelNumber()
	switch {
	case err != nil:
		return 0, false, err
	case level > 0:
		return accepted + levels.Of(level).Milliseconds(), true, nil
	case !a.wantsTimer():
		return 0, false, nil
	}
	due, err = a.time(accepted)
	return due, err == nil, err
}

// withDueTime returns a copy of props in which TIMER_DELIVER_MS is the only delay property.
func withDueTime(props []byte, due int64) []byte {
	out := message.AppendPropertiesIf(make([]byte, 0, len(props)+64), props, func(name []byte) bool {
		switch string(name) {
		case message.PropertyDelay, message.PropertyTimerDelaySeconds, message.PropertyTimerDelayMillis,
			message.PropertyTimerDeliverMillis, message.PropertyTimerOutMillis, message.PropertyTimerEnqueueMillis,
			message.PropertyTimerDequeueMillis, message.PropertyTimerRollTimes:
			return false
		}
		return true
	})
	return message.AppendProperty(out, message.PropertyTimerDeliverMillis, strconv.FormatInt(due, 10))
}

// localCopy returns the timer record of m for local consumers. It shares the body with m.
func localCopy(m message.Message, due int64, recall bool) (*message.Message, error) {
	m.Properties = message.AppendProperty(bytes.Clone(m.Properties), PropertyLocal, "true")
	return &m, readdress(&m, message.TopicWheelTimer, 0, message.PropertyTimerOutMillis, outOf(due, recall))
}

// Hidden reports whether local consumers must skip a record of a sidecar's topic, because they
// get a copy of it from the timer. The result does not depend on the clock.
func (s *Scheduler) Hidden(v message.View) bool {
	a, ok := askOf(&v)
	return ok && (a.forwarded() || s.migration.hides(&v, &a))
}

// askOf reads the delay properties of a record. It returns false quickly for most records that
// have none, and for those of the broker's own topics.
func askOf(v *message.View) (a ask, ok bool) {
	props := v.Properties()
	if !bytes.Contains(props, []byte("TIMER_DEL")) && !bytes.Contains(props, []byte(message.PropertyDelay)) {
		return a, false
	}
	a.read(props)
	return a, !message.IsSystemTopic(string(v.Topic()))
}
