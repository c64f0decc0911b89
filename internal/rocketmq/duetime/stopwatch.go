package duetime

import (
	"bytes"
	"crypto/rand"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// PropertyNotBefore marks a TIMER_DELIVER_MS that was computed from a relative delay. It has the end
// of that delay on the monotonic clock, as "<clock id>:<ns>", and is never sent to a broker.
const PropertyNotBefore = "SLUICE_NOT_BEFORE"

// A stopwatch reads the monotonic clock, which is unaffected when the wall clock is set.
type stopwatch struct {
	prefix  string // of comparable readings: those of this boot on Linux, elsewhere of this process
	started time.Time
	origin  time.Duration // the reading at started
}

var watch = newStopwatch()

func newStopwatch() stopwatch {
	id, origin, ok := bootClock()
	if !ok {
		id, origin = rand.Text()[:12], 0
	}
	return stopwatch{prefix: id + ":", started: time.Now(), origin: origin}
}

func (w stopwatch) at(t time.Time) time.Duration { return w.origin + t.Sub(w.started) }

// AppendMark appends PropertyNotBefore for a delay that ends at end.
func AppendMark(properties []byte, end time.Time) []byte {
	now := time.Now()
	return message.AppendProperty(properties, PropertyNotBefore, watch.prefix+strconv.FormatInt(int64(watch.at(now)+end.Sub(now)), 10))
}

// MarkedEnd returns the end of the delay in a value of PropertyNotBefore, by the present wall clock.
// ok is false if the value is malformed or from another clock, as after a reboot or a fail-over.
func MarkedEnd(value []byte) (end time.Time, ok bool) {
	text, ours := bytes.CutPrefix(value, []byte(watch.prefix))
	reading, err := strconv.ParseInt(string(text), 10, 64)
	now := time.Now()
	return now.Add(time.Duration(reading) - watch.at(now)), ours && err == nil
}
