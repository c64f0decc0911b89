package link

import (
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/sluicemq/sluice/internal/net/rawsocket"
	"github.com/sluicemq/sluice/sockets"
)

const (
	// Bytes of the IP and TCP headers of a packet, with timestamps.
	headerBytes4, headerBytes6 = 52, 72
	// segmentBytes is the payload of a full packet, for estimates.
	segmentBytes = 1400
	// Packets that open and close a connection.
	openPackets, closePackets = 3, 3
	// A server that ends a connection within earlyClose is taken not to work.
	earlyClose = 5 * time.Second
	// loginBytes bounds the payload of a connection's handshakes and login.
	loginBytes = 64 << 10
)

// A conn is a socket whose bytes are counted.
type conn struct {
	net.Conn
	in     io.Reader // reads Conn without waking the runtime's monitor thread
	link   *Link
	server string          // the address given to Link.Dial, also if the socket leads to a proxy
	raw    syscall.RawConn // nil if there is no socket
	header int64           // bytes for each packet
	opened time.Time
	judge  func(works bool) // hears whether the peer responds; may be nil

	payload atomic.Int64
	packets atomic.Int64 // estimated
	unsent  atomic.Int64 // bytes that Write has accepted for a closed peer
	heard   atomic.Bool  // a byte has arrived
	heardAt atomic.Int64 // time from opened to the last one
	leaving atomic.Bool  // this side has begun to close
	ended   atomic.Bool  // a read has reached the peer's end
	dropped atomic.Bool  // the peer has ended the connection early
	cause   atomic.Pointer[error]

	counted int64 // the last result of bytesLocked; guarded by Link.mu
}

// adopt starts to count the bytes of a new connection.
func (l *Link) adopt(nc net.Conn, server string, judge func(works bool)) (*conn, error) {
	c := &conn{Conn: nc, in: rawsocket.WrapConn(nc), link: l, server: server, header: headerBytes(nc.RemoteAddr()), opened: time.Now(), judge: judge}
	if socket, ok := nc.(syscall.Conn); ok {
		c.raw, _ = socket.SyscallConn() // without it, packets are estimated
	}
	c.packets.Store(openPackets)
	l.mu.Lock()
	l.conns[c] = struct{}{}
	stopped := l.stopped
	l.mu.Unlock()
	l.moved(openPackets * c.header)
	if stopped != nil {
		c.abort(stopped)
		return nil, stopped
	}
	return c, nil
}

func headerBytes(peer net.Addr) int64 {
	switch _, unix := peer.(*net.UnixAddr); {
	case unix:
		return 0
	case sockets.AddrPort(peer).Addr().Is6():
		return headerBytes6
	}
	return headerBytes4
}

func (c *conn) Read(p []byte) (int, error) {
	n, err := c.in.Read(p)
	if n > 0 {
		c.count(n)
		c.heardAt.Store(int64(time.Since(c.opened)))
		if !c.heard.Swap(true) && c.judge != nil {
			c.judge(true)
		}
	}
	if err != nil && endedByPeer(err) {
		c.ended.Store(true)
		if !c.leaving.Load() && time.Since(c.opened) < earlyClose {
			c.dropped.Store(true)
		}
	}
	return n, c.explain(err)
}

func endedByPeer(err error) bool {
	failure, ok := errors.AsType[net.Error](err)
	return !errors.Is(err, net.ErrClosed) && (!ok || !failure.Timeout())
}

// Write leaves it to Read to report that the peer has closed during the login. A server that rejects a client
// says why and closes at once, and a client whose write fails would not read that. To the caller, it is as if
// the peer's reset had arrived a little later.
func (c *conn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if n > 0 {
		c.count(n)
	}
	peerClosed := (errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET)) && !c.leaving.Load()
	if peerClosed && !c.ended.Load() && c.payload.Load()+c.unsent.Add(int64(len(p)-n)) <= loginBytes {
		return len(p), nil
	}
	return n, c.explain(err)
}

// count adds a transfer. Its estimate assumes an acknowledgement for every second packet.
func (c *conn) count(n int) {
	segments := int64(n+segmentBytes-1) / segmentBytes
	packets := segments + (segments+1)/2
	c.payload.Add(int64(n))
	c.packets.Add(packets)
	c.link.moved(int64(n) + packets*c.header)
}

// bytesLocked returns the bytes of the connection so far. The result never falls.
func (c *conn) bytesLocked() int64 {
	packets, resent := kernelCounts(c.raw)
	if packets == 0 {
		packets = c.packets.Load()
	}
	c.counted = max(c.counted, c.payload.Load()+resent+packets*c.header)
	return c.counted
}

// abort closes the connection, whose reads and writes then fail with cause.
func (c *conn) abort(cause error) {
	c.cause.CompareAndSwap(nil, &cause)
	_ = c.Close()
}

func (c *conn) explain(err error) error {
	if cause := c.cause.Load(); err != nil && cause != nil {
		return *cause
	}
	return err
}

func (c *conn) Close() error {
	l := c.link
	l.mu.Lock()
	_, open := l.conns[c]
	if open {
		l.settled += c.bytesLocked() + closePackets*c.header
		delete(l.conns, c)
		if c.payload.Load() >= largeRequest && (c.heard.Load() || c.ended.Load()) {
			l.cutAt = time.Now()
		}
	}
	l.mu.Unlock()
	if open {
		l.moved(closePackets * c.header)
		if c.judge != nil && c.cause.Load() == nil && (!c.heard.Load() || c.dropped.Load()) {
			c.judge(false)
		}
	}
	return c.Conn.Close()
}

// CloseWrite ends the outgoing direction. The peer's close is then no sign of a failure.
func (c *conn) CloseWrite() error {
	c.leaving.Store(true)
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// SyscallConn implements syscall.Conn. It fails if the connection has no socket.
func (c *conn) SyscallConn() (syscall.RawConn, error) {
	if c.raw == nil {
		return nil, errors.ErrUnsupported
	}
	return c.raw, nil
}

// location returns where the peer is.
func (c *conn) location() location {
	if peer := sockets.AddrPort(c.RemoteAddr()).Addr(); leadsHere(peer) || peer == sockets.AddrPort(c.LocalAddr()).Addr() {
		return thisHost
	}
	return otherHost
}
