package mqttprops

import (
	"strconv"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// An Interval is a Message Expiry Interval in seconds. 0 means that the message does not expire.
type Interval uint32

// IntervalOf returns the interval among the properties of a stored message.
func IntervalOf(properties []byte) Interval {
	text, found := message.Property(properties, Expiry)
	if !found {
		return 0
	}
	return parseInterval(string(text))
}

func parseInterval(text string) Interval {
	seconds, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		return 0
	}
	return Interval(seconds)
}

// String returns the value of the property Expiry, which is empty for 0.
func (i Interval) String() string {
	if i == 0 {
		return ""
	}
	return strconv.FormatUint(uint64(i), 10)
}

// Duration returns the interval as a time.Duration.
func (i Interval) Duration() time.Duration { return time.Duration(i) * time.Second }

// After returns what is left of the interval after a wait. That is at least a second, unless the interval is 0.
func (i Interval) After(waited time.Duration) Interval {
	return min(Interval(max(int64(i)-int64(waited/time.Second), 1)), i)
}
