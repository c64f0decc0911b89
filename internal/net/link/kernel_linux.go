package link

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// kernelCounts returns the packets of a TCP socket in both directions, and the bytes that it has sent again.
// They are 0 if unknown.
func kernelCounts(raw syscall.RawConn) (packets, resent int64) {
	info := tcpInfo(raw)
	return int64(info.Segs_in) + int64(info.Segs_out), int64(info.Bytes_retrans)
}

// kernelRoundTrip returns the smoothed round-trip time of a TCP socket, or 0 if it is unknown.
func kernelRoundTrip(raw syscall.RawConn) time.Duration {
	return time.Duration(tcpInfo(raw).Rtt) * time.Microsecond
}

func tcpInfo(raw syscall.RawConn) (info unix.TCPInfo) {
	if raw != nil {
		_ = raw.Control(func(fd uintptr) {
			if got, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				info = *got
			}
		})
	}
	return info
}
