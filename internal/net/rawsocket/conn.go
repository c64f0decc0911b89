package rawsocket

import (
	"io"
	"net"
	"sync"
)

// WrapConn is Wrap for a caller that needs a net.Conn, whose methods may be called concurrently.
func WrapConn(conn net.Conn) net.Conn {
	stream := Wrap(conn)
	if _, unchanged := stream.(net.Conn); unchanged {
		return conn
	}
	return &wrappedConn{Conn: conn, stream: stream}
}

type wrappedConn struct {
	net.Conn
	stream           io.ReadWriter
	reading, writing sync.Mutex
}

func (c *wrappedConn) Read(p []byte) (int, error) {
	c.reading.Lock()
	defer c.reading.Unlock()
	return c.stream.Read(p)
}

func (c *wrappedConn) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	return c.stream.Write(p)
}
