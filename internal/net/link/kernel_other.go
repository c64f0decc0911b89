//go:build !linux

package link

import (
	"syscall"
	"time"
)

// kernelCounts returns zeros: only Linux reports the packets of a socket.
func kernelCounts(syscall.RawConn) (packets, resent int64) { return 0, 0 }

// kernelRoundTrip returns 0, which means unknown.
func kernelRoundTrip(syscall.RawConn) time.Duration { return 0 }
