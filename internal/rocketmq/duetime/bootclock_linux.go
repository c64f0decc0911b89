package duetime

import (
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// bootClock returns an id and a reading of the monotonic clock that the processes of this boot and time namespace share.
func bootClock() (id string, now time.Duration, ok bool) {
	const idLength = 13 // 48 random bits of a UUID
	text, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	var ts unix.Timespec
	if err != nil || len(text) < idLength || unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts) != nil {
		return "", 0, false
	}
	offsets, _ := os.ReadFile("/proc/self/timens_offsets") // missing on a kernel without time namespaces
	return strings.ReplaceAll(string(text[:idLength]), "-", "") + offsetSuffix(string(offsets)), time.Duration(ts.Nano()), true
}

// offsetSuffix tells apart the clocks of containers that have the host's boot id but an offset of their own.
func offsetSuffix(offsets string) string {
	fields := strings.Fields(offsets) // the first line is "monotonic SECONDS NANOSECONDS"
	if len(fields) < 3 || fields[1] == "0" && fields[2] == "0" {
		return ""
	}
	return "+" + fields[1] + "." + fields[2]
}
