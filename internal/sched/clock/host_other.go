//go:build !linux

package clock

import "time"

func readBoot() (id string, now time.Duration, ok bool) { return "", 0, false }

func readSuspended() time.Duration { return 0 }

// Kernel returns the kernel's time, and whether a time service keeps it synchronized. That is known only on Linux.
func Kernel() (now time.Time, synchronized bool) { return time.Time{}, false }
