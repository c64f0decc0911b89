//go:build !linux

package rawsocket

import "net"

// Unsent returns 0, because the size of the send queue is known only on Linux.
func Unsent(net.Conn) int64 { return 0 }
