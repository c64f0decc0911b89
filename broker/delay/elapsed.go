package delay

import (
	"bytes"
	"crypto/rand"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// propertyNotBefore has the end of a relative delay on the monotonic clock, as "<process>:<ms>".
// Only records in a sidecar's timer have it.
const propertyNotBefore = "SLUICE_NOT_BEFORE"

// clockTolerance covers the rounding of the wall clock and the monotonic clock to milliseconds.
const clockTolerance = 10 * time.Millisecond

// A stopwatch keeps relative delays from ending early when the wall clock is set forward, as it is
// after a host without a battery-backed clock has booted. Its readings are valid in one process.
type stopwatch struct {
	prefix  string // of this process's readings
	started time.Time
}

func newStopwatch() stopwatch { return stopwatch{prefix: rand.Text()[:12] + ":", started: time.Now()} }

// mark returns a copy of props that records the end of a delay of so many ms.
func (w stopwatch) mark(props []byte, delay int64) []byte {
	end := time.Since(w.started).Milliseconds() + delay
	return message.AppendProperty(bytes.Clone(props), propertyNotBefore, w.prefix+strconv.FormatInt(end, 10))
}

// remaining returns how many ms are left of the delay that mark recorded as value. It returns 0 if
// the delay is over, or if another process recorded it.
func (w stopwatch) remaining(value []byte) int64 {
	text, ours := bytes.CutPrefix(value, []byte(w.prefix))
	end, err := strconv.ParseInt(string(text), 10, 64)
	if now := time.Since(w.started).Milliseconds(); ours && err == nil && end > now+clockTolerance.Milliseconds() {
		return end - now
	}
	return 0
}
