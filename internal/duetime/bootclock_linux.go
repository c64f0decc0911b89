package duetime

import (
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// bootClock returns an id of the current boot and a reading of the monotonic clock that all its processes share.
func bootClock() (id string, now time.Duration, ok bool) {
	const idLength = 13 // 48 random bits of a UUID
	text, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	var ts unix.Timespec
	if err != nil || len(text) < idLength || unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts) != nil {
		return "", 0, false
	}
	return strings.ReplaceAll(string(text[:idLength]), "-", ""), time.Duration(ts.Nano()), true
}
