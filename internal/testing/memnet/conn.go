package memnet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// BufferSize is the number of unread bytes that each direction of a connection holds before Write
// blocks.
const BufferSize = 1 << 20

// A pipe is one direction of a connection.
type pipe struct {
	mu             sync.Mutex
	buf            bytes.Buffer
	reader, writer pipeEnd
	writing        bool          // a Write is in progress; others wait so that writes do not interleave
	changed        chan struct{} // closed at the next change; nil while no goroutine waits
}

type pipeEnd struct {
	closed   bool
	deadline time.Time
}

func (e *pipeEnd) err() error {
	switch {
	case e.closed:
		return net.ErrClosed
	case !e.deadline.IsZero() && !time.Now().Before(e.deadline):
		return os.ErrDeadlineExceeded
	}
	return nil
}

func (p *pipe) read(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.waitLocked(&p.reader, func() bool { return len(b) == 0 || p.buf.Len() > 0 || p.writer.closed }); err != nil {
		return 0, err
	}
	p.notifyLocked()
	return p.buf.Read(b)
}

func (p *pipe) write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.waitLocked(&p.writer, func() bool { return !p.writing }); err != nil {
		return 0, err
	}
	p.writing = true
	defer func() {
		p.writing = false
		p.notifyLocked()
	}()
	for written := 0; written < len(b); {
		if err := p.waitLocked(&p.writer, func() bool { return p.buf.Len() < BufferSize || p.reader.closed }); err != nil {
			return written, err
		}
		if p.reader.closed {
			return written, syscall.EPIPE
		}
		n := min(len(b)-written, BufferSize-p.buf.Len())
		p.buf.Write(b[written : written+n])
		written += n
		p.notifyLocked()
	}
	return len(b), nil
}

// waitLocked waits until ready holds, or end is closed or past its deadline. It releases p.mu
// while it waits.
func (p *pipe) waitLocked(end *pipeEnd, ready func() bool) error {
	for {
		if err := end.err(); err != nil || ready() {
			return err
		}
		if p.changed == nil {
			p.changed = make(chan struct{})
		}
		changed := p.changed
		var expired <-chan time.Time
		if !end.deadline.IsZero() {
			expired = time.After(time.Until(end.deadline))
		}
		p.mu.Unlock()
		select {
		case <-changed:
		case <-expired:
		}
		p.mu.Lock()
	}
}

func (p *pipe) notifyLocked() {
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

// update applies change under the lock and wakes the goroutines that wait.
func (p *pipe) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	p.notifyLocked()
}

type conn struct {
	in, out       *pipe
	local, remote netip.AddrPort
	closed        atomic.Bool
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.in.read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		err = opError("read", c.remote, err)
	}
	return n, err
}

func (c *conn) Write(b []byte) (int, error) {
	n, err := c.out.write(b)
	if err != nil {
		err = opError("write", c.remote, err)
	}
	return n, err
}

// Close lets the peer read the buffered bytes and then io.EOF. The peer's writes fail with EPIPE.
func (c *conn) Close() error {
	if c.closed.Swap(true) {
		return opError("close", c.remote, net.ErrClosed)
	}
	c.in.update(func() { c.in.reader.closed = true })
	return c.CloseWrite()
}

// CloseWrite closes the sending direction only.
func (c *conn) CloseWrite() error {
	c.out.update(func() { c.out.writer.closed = true })
	return nil
}

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.update(func() { c.in.reader.deadline = t })
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.update(func() { c.out.writer.deadline = t })
	return nil
}
