//go:build unix

package fdlimit

import (
	"math"
	"syscall"
)

// Limit returns the number of descriptors that the process may have. Go raises it to the hard limit at the start.
func Limit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}
