package clock

import (
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// readBoot returns an id and a reading of the monotonic clock that the processes of this boot and time namespace share.
func readBoot() (id string, now time.Duration, ok bool) {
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

// readSuspended returns how long the host has slept in this boot. A pause between the two calls can only make that shorter.
func readSuspended() time.Duration {
	var with, without unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &with) != nil || unix.ClockGettime(unix.CLOCK_MONOTONIC, &without) != nil {
		return 0
	}
	return time.Duration(with.Nano() - without.Nano())
}

// Kernel returns the kernel's time, and whether a time service keeps it synchronized.
func Kernel() (now time.Time, synchronized bool) {
	if mayDieOfAdjtimex() {
		return time.Time{}, false
	}
	var t unix.Timex
	state, err := unix.Adjtimex(&t)
	seconds, _ := t.Time.Unix()
	return time.Unix(seconds, 0), err == nil && state != unix.TIME_ERROR
}

// mayDieOfAdjtimex reports whether systemd filters the calls of this process. By default it then kills one that calls
// adjtimex, even to read. A unit that allows the call says so.
var mayDieOfAdjtimex = sync.OnceValue(func() bool {
	status, _ := os.ReadFile("/proc/self/status")
	return os.Getenv("INVOCATION_ID") != "" && os.Getenv("ADJTIMEX_ALLOWED") == "" && !strings.Contains(string(status), "Seccomp:\t0")
})
