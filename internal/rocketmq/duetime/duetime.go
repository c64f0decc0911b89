// Package duetime reads and rewrites the delay of a stored message.
//
// A time that the producer chose is absolute and is never changed. A level or a duration is relative:
// it counts from acceptance, by the monotonic clock where possible, and a broker is told how much of
// it remains. The result then depends on neither host's wall clock.
package duetime

import (
	"bytes"
	"slices"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// PropertyLevel has the producer's delay level while that must not be in DELAY, where it would start a new delay.
const PropertyLevel = "SLUICE_DELAY_LEVEL"

const (
	// farthest bounds a time in milliseconds, so that sums do not overflow.
	farthest = int64(1) << 53
	// longest bounds a relative delay in milliseconds (139 years), so that it fits a time.Duration.
	longest = int64(1) << 42
)

// A delay is what the properties of a message say about its delivery time.
type delay struct {
	due      time.Time // by the present wall clock
	relative bool
	level    int // 0 unless the delay is a level
}

// A Store describes the store of a message. The zero value stands for an unknown one.
type Store struct {
	Opened   time.Time                                               // since then, only this process has added messages
	TimeLeft func(boot string, date time.Time) (time.Duration, bool) // see spool.Spool.TimeLeft; may be nil
}

// Of returns when m may be delivered, by the present wall clock. ok is false if m has no delay or a
// malformed one. A level has RocketMQ's default duration, unless Pin has replaced it.
func Of(m *message.Message) (due time.Time, ok bool) {
	d, ok := read(m, nil, Store{})
	return d.due, ok
}

// read returns the delay that a broker prefers: the level, seconds, milliseconds, then the time.
func read(m *message.Message, levels message.DelayLevels, store Store) (d delay, ok bool) {
	if !bytes.Contains(m.Properties, []byte("DEL")) { // part of all four names
		return d, false
	}
	if text, found := message.Property(m.Properties, message.PropertyDelay); found {
		level, err := strconv.Atoi(string(text))
		if err != nil {
			return d, false
		}
		if level > 0 && LevelIsOver(m.Properties, m.Topic) {
			return delay{fromStoreTime(m, 0), true, level}, true
		}
		if level > 0 {
			return delay{fromStoreTime(m, levels.Of(level).Milliseconds()), true, min(level, levels.Max())}, true
		}
	}
	for _, form := range [...]struct {
		name string
		unit int64
	}{{message.PropertyTimerDelaySeconds, 1000}, {message.PropertyTimerDelayMillis, 1}} {
		if text, found := message.Property(m.Properties, form.name); found {
			n, err := strconv.ParseInt(string(text), 10, 64)
			return delay{due: fromStoreTime(m, clamp(n, longest)*form.unit), relative: true}, err == nil
		}
	}
	text, _ := message.Property(m.Properties, message.PropertyTimerDeliverMillis)
	at, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return d, false
	}
	at = clamp(at, farthest)
	mark, relative := message.Property(m.Properties, PropertyNotBefore)
	if !relative && wasReleased(m.Properties, at) { // a step back must not start the wait again
		return delay{due: earlier(time.UnixMilli(at), time.Now())}, true
	}
	if !relative {
		return delay{due: time.UnixMilli(at)}, true
	}
	due, sameClock := MarkedEnd(mark)
	if !sameClock {
		due = store.fromOtherClock(m, clamp(at-m.StoreTimestamp, longest), MarkedBoot(mark))
	}
	return delay{due: due, relative: true}, true
}

// wasReleased reports whether a timer has released a message at or after a time, in ms since 1970.
func wasReleased(properties []byte, at int64) bool {
	text, _ := message.Property(properties, message.PropertyTimerDequeueMillis)
	released, err := strconv.ParseInt(string(text), 10, 64)
	return err == nil && released >= at
}

// fromOtherClock returns the end of a delay that began before a reboot or on another host. Unless TimeLeft knows
// better, the wall clock decides. That may be far behind, but the delay certainly began before this process opened the store
// for writing. The start of the host or the process proves nothing, because a slave runs while its master accepts messages.
func (s Store) fromOtherClock(m *message.Message, millis int64, boot string) time.Time {
	due, now := fromStoreTime(m, millis), time.Now()
	if s.TimeLeft != nil {
		if left, ok := s.TimeLeft(boot, time.UnixMilli(m.StoreTimestamp+millis)); ok {
			due = now.Add(left)
		}
	}
	if s.Opened.IsZero() {
		return due
	}
	return earlier(due, now.Add(time.Duration(millis)*time.Millisecond-now.Sub(s.Opened)))
}

// LevelIsOver reports whether DELAY in a stored record of a topic only tells consumers the level that
// the message has waited for. A sidecar repeats such a level in PropertyLevel. A record that was
// imported from a broker's store names its own topic in REAL_TOPIC.
func LevelIsOver[T string | []byte](props []byte, topic T) bool {
	level, delayed := message.Property(props, message.PropertyDelay)
	kept, _ := message.Property(props, PropertyLevel)
	realTopic, released := message.Property(props, message.PropertyRealTopic)
	return delayed && (bytes.Equal(level, kept) || released && string(realTopic) == string(topic))
}

// fromStoreTime returns the end of a delay that began when m was stored. A store time that is missing,
// or in the future because the clock was set back, counts as now.
func fromStoreTime(m *message.Message, millis int64) time.Time {
	began := time.Now()
	if m.StoreTimestamp != 0 {
		began = earlier(began, time.UnixMilli(m.StoreTimestamp))
	}
	return began.Add(time.Duration(clamp(millis, longest)) * time.Millisecond)
}

func clamp(n, limit int64) int64 { return max(min(n, limit), -limit) }

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// Pin rewrites the delay of m so that Of and ForBroker need neither the levels nor the wall clock. It
// removes a delay that is over, except for a producer's own time: a broker judges that by its clock.
// The new properties are appended to buf, which Pin returns. Without a valid delay m stays unchanged.
func Pin(buf []byte, m *message.Message, levels message.DelayLevels, store Store) []byte {
	d, ok := read(m, levels, store)
	if !ok {
		return buf
	}
	properties, pending := d.rewrite(&buf, m)
	if pending && d.relative {
		properties = AppendMark(properties, d.due)
	}
	m.Properties = slices.Clip(properties)
	return append(buf, properties...)
}

// Finish is Pin for a message that a broker's timer has already held. Its properties still name the delay, which must not begin again.
func Finish(buf []byte, m *message.Message, levels message.DelayLevels) []byte {
	d, ok := read(m, levels, Store{})
	if !ok {
		return buf
	}
	d.due = earlier(d.due, time.Now())
	properties, _ := d.rewrite(&buf, m)
	m.Properties = slices.Clip(properties)
	return append(buf, properties...)
}

// ForBroker is Pin for a message that is about to be sent: what remains of a relative delay becomes
// TIMER_DELAY_MS. Of is wrong for the result, so call it first. TIMER_DELIVER_MS stays for consumers,
// and for brokers that know no TIMER_DELAY_MS; the others prefer the latter.
func ForBroker(buf []byte, m *message.Message) []byte {
	d, ok := read(m, nil, Store{})
	if !ok {
		return buf
	}
	properties, pending := d.rewrite(&buf, m)
	if pending && d.relative {
		left := max(time.Until(d.due)+time.Millisecond-1, time.Millisecond) // rounded up
		properties = message.AppendProperty(properties, message.PropertyTimerDelayMillis, strconv.FormatInt(left.Milliseconds(), 10))
	}
	m.Properties = slices.Clip(properties)
	return append(buf, properties...)
}

// rewrite returns the properties of m with at most TIMER_DELIVER_MS as their delay, in the spare
// capacity of *buf. pending reports whether the delay has not ended yet.
func (d delay) rewrite(buf *[]byte, m *message.Message) (properties []byte, pending bool) {
	*buf = slices.Grow(*buf, len(m.Properties)+128)
	pending = time.Now().Before(d.due)
	waited := false
	properties = message.AppendPropertiesIf((*buf)[len(*buf):], m.Properties, func(name []byte) bool {
		switch string(name) {
		case message.PropertyDelay, message.PropertyTimerDelaySeconds, message.PropertyTimerDelayMillis,
			message.PropertyTimerDeliverMillis, PropertyNotBefore:
			return false
		case message.PropertyTimerOutMillis: // with it, a broker ignores the delay
			waited = true
			return !pending
		case PropertyLevel:
			return d.level == 0
		}
		return true
	})
	if d.level > 0 {
		properties = message.AppendProperty(properties, PropertyLevel, strconv.Itoa(d.level))
	}
	if pending || !d.relative && !waited {
		properties = message.AppendProperty(properties, message.PropertyTimerDeliverMillis, strconv.FormatInt(d.due.UnixMilli(), 10))
	}
	return properties, pending
}
