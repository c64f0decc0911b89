package fleet

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
)

// FieldTime in a keep-alive asks for the time. A server that knows the field repeats it in its response.
const FieldTime = "SLUICE_TIME"

// TellTime returns the body of the response to a report, or to FieldTime. It is empty if the broker doubts its own clock.
func TellTime(c *clock.Clock) []byte {
	if c.Fault() != (clock.Fault{}) {
		return nil
	}
	return binary.AppendUvarint(nil, uint64(c.Now().Unix()))
}

// ToldTime reads a result of TellTime. Without one it returns a time that clock.IsSet rejects.
func ToldTime(body []byte) time.Time {
	const latest = 1 << 35 // in the year 3058
	d := decoder{rest: body}
	return time.Unix(d.number(latest), 0)
}

// FormatSkew says how far a clock is ahead of or behind another, whose name follows.
func FormatSkew(ahead time.Duration) string {
	size := ahead.Abs().Round(time.Second)
	if size >= 10*time.Minute {
		size = size.Round(time.Minute)
	}
	if ahead < 0 {
		return FormatAge(size) + " behind"
	}
	return FormatAge(size) + " ahead of"
}

// appendClock takes no space unless the clock is wrong.
func (r *Report) appendClock(b []byte) []byte {
	if !slices.Contains(r.Codes(), codeClockWrong) {
		return b
	}
	return binary.AppendVarint(b, int64(r.ClockAhead/time.Second))
}

func (d *decoder) clockAhead(f *Figures) time.Duration {
	if !slices.Contains(f.Codes(), codeClockWrong) {
		return 0
	}
	const limit = int64(maxAge / time.Second)
	seconds, size := binary.Varint(d.rest)
	d.take(max(size, 0))
	return time.Duration(min(max(seconds, -limit), limit)) * time.Second
}
