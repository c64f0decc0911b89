// Package duetime reads and rewrites the delay of a stored message, counted from its store time.
package duetime

import (
	"bytes"
	"slices"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// farthest bounds a delay in milliseconds, so that sums do not overflow.
const farthest = int64(1) << 53

// Of returns when m may be delivered. ok is false if m has no delay or a malformed one. Of several
// delay properties the one that a broker prefers counts: the level, seconds, milliseconds, then the time.
func Of(m *message.Message) (due time.Time, ok bool) {
	if !bytes.Contains(m.Properties, []byte("DEL")) { // part of all four names
		return time.Time{}, false
	}
	if text, found := message.Property(m.Properties, message.PropertyDelay); found {
		level, err := strconv.Atoi(string(text))
		if err != nil {
			return time.Time{}, false
		}
		if level > 0 {
			return time.UnixMilli(m.StoreTimestamp).Add(message.DelayLevels(nil).Of(level)), true
		}
	}
	for _, form := range [...]struct {
		name       string
		from, unit int64
	}{
		{message.PropertyTimerDelaySeconds, m.StoreTimestamp, 1000},
		{message.PropertyTimerDelayMillis, m.StoreTimestamp, 1},
		{message.PropertyTimerDeliverMillis, 0, 1},
	} {
		if text, found := message.Property(m.Properties, form.name); found {
			n, err := strconv.ParseInt(string(text), 10, 64)
			return time.UnixMilli(form.from + max(min(n, farthest/form.unit), -farthest/form.unit)*form.unit), err == nil
		}
	}
	return time.Time{}, false
}

// Pin replaces the delay of m by its due time, or removes it if that has passed. The new properties
// are appended to buf, which Pin returns. A message without a valid delay stays unchanged.
func Pin(buf []byte, m *message.Message) []byte {
	due, ok := Of(m)
	if !ok {
		return buf
	}
	buf = slices.Grow(buf, len(m.Properties)+64)
	properties := message.AppendPropertiesIf(buf[len(buf):], m.Properties, func(name []byte) bool {
		switch string(name) {
		case message.PropertyDelay, message.PropertyTimerDelaySeconds, message.PropertyTimerDelayMillis, message.PropertyTimerDeliverMillis:
			return false
		}
		return true
	})
	if time.Now().Before(due) {
		properties = message.AppendProperty(properties, message.PropertyTimerDeliverMillis, strconv.FormatInt(due.UnixMilli(), 10))
	}
	m.Properties = slices.Clip(properties)
	return append(buf, properties...)
}
