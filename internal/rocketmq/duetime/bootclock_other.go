//go:build !linux

package duetime

import "time"

// bootClock reports that no clock is known that outlasts the process.
func bootClock() (id string, now time.Duration, ok bool) { return "", 0, false }
