package duetime

import (
	"bytes"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/protocol/message"
)

// PropertyNotBefore marks a due time that was computed from a relative delay. It has the end
// of that delay on the monotonic clock, as "<clock id>:<ns>", and is never sent to a broker.
const PropertyNotBefore = "SLUICE_NOT_BEFORE"

// Mark returns the value of PropertyNotBefore for a delay that ends at end.
func Mark(end time.Time) string {
	now := time.Now()
	return clock.Boot() + ":" + strconv.FormatInt(int64(clock.Uptime(now)+end.Sub(now)), 10)
}

// AppendMark appends PropertyNotBefore for a delay that ends at end.
func AppendMark(properties []byte, end time.Time) []byte {
	return message.AppendProperty(properties, PropertyNotBefore, Mark(end))
}

// MarkedEnd returns the end of the delay in a value of PropertyNotBefore, by the present wall clock.
// ok is false if the value is malformed or from another clock, as after a reboot or a fail-over.
func MarkedEnd(value []byte) (end time.Time, ok bool) {
	boot, text, _ := bytes.Cut(value, []byte(":"))
	reading, err := strconv.ParseInt(string(text), 10, 64)
	now := time.Now()
	return now.Add(time.Duration(reading) - clock.Uptime(now)), string(boot) == clock.Boot() && err == nil
}

// MarkedBoot returns the boot in which a value of PropertyNotBefore was written.
func MarkedBoot(value []byte) string {
	boot, _, _ := bytes.Cut(value, []byte(":"))
	return string(boot)
}
