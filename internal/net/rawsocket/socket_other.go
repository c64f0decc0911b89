//go:build !linux || 386 || race

package rawsocket

import (
	"io"
	"net"
)

// Wrap returns conn. The race detector needs the system calls of package net to order events across a socket.
func Wrap(conn net.Conn) io.ReadWriter { return conn }
