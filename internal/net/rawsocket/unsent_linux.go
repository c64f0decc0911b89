package rawsocket

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// Unsent returns the bytes in the kernel's send buffer that the peer has not acknowledged, or 0 if
// that is unknown. conn may be a TLS connection. Unsent may be called during a Write.
func Unsent(conn net.Conn) int64 {
	if outer, ok := conn.(interface{ NetConn() net.Conn }); ok {
		conn = outer.NetConn()
	}
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return 0
	}
	var n int
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // a failure leaves n at 0
			n, _ = unix.IoctlGetInt(int(fd), unix.TIOCOUTQ)
		})
	}
	return int64(n)
}
