package gateway

import (
	"io"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

// A pipe holds responses for a slow edge, as the buffers of a socket would, so that they do not block the server's
// memory budget. It holds at most pipeResponses bytes, and all pipes together sharedResponses. Beyond that a Write waits.
const (
	pipeResponses   = 1 << 20
	sharedResponses = 32 << 20
)

// pipeAddr is the address of both ends of a pipe.
var pipeAddr = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}

// A pipeEnd is a connection between the gateway and a server of its process. It takes no descriptors or ports, and
// while it is idle, no buffers. One Read and one Write may run at a time.
type pipeEnd struct{ in, out *pipeFlow }

func newPipe(responses *semaphore.Weighted) (*pipeEnd, net.Conn) {
	up, down := new(pipeFlow), &pipeFlow{space: responses}
	up.changed.L, down.changed.L = &up.mu, &down.mu
	return &pipeEnd{down, up}, serverEnd{&pipeEnd{up, down}}
}

// A pipeFlow is one direction of a pipe.
type pipeFlow struct {
	space *semaphore.Weighted // for buffered; nil if each Write waits for the reader

	mu                          sync.Mutex
	changed                     sync.Cond
	buffered, offered           []byte // offered is the rest of a Write that waits
	ended, abandoned            bool   // by the writer; by the reader
	readDeadline, writeDeadline time.Time
	readTimer                   *time.Timer // for readDeadline
	onReadable                  func()
}

// update makes a change, and wakes both ends.
func (f *pipeFlow) update(change func()) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
	f.wakeLocked()
	return nil
}

func (f *pipeFlow) wakeLocked() {
	f.changed.Broadcast()
	if f.onReadable != nil && f.readableLocked() {
		go f.onReadable()
		f.onReadable = nil
	}
}

func (f *pipeFlow) readableLocked() bool {
	return len(f.buffered)+len(f.offered) > 0 || f.ended || f.abandoned || hasPassed(f.readDeadline)
}

func hasPassed(deadline time.Time) bool { return !deadline.IsZero() && time.Until(deadline) <= 0 }

func (f *pipeFlow) wake() { _ = f.update(func() {}) }

// awaitReaderLocked waits for a change, or until writeDeadline.
func (f *pipeFlow) awaitReaderLocked() {
	if !f.writeDeadline.IsZero() {
		defer time.AfterFunc(time.Until(f.writeDeadline), f.wake).Stop()
	}
	f.changed.Wait()
}

func (f *pipeFlow) setReadDeadlineLocked(t time.Time) {
	if f.readTimer != nil {
		f.readTimer.Stop()
	}
	f.readDeadline, f.readTimer = t, nil
	if !t.IsZero() && !f.abandoned {
		f.readTimer = time.AfterFunc(time.Until(t), f.wake)
	}
}

// consumeLocked drops the first n buffered bytes.
func (f *pipeFlow) consumeLocked(n int) {
	if n == 0 {
		return
	}
	f.space.Release(int64(n))
	f.buffered = f.buffered[n:]
	if len(f.buffered) == 0 {
		f.buffered = nil
	}
}

func (e *pipeEnd) Read(p []byte) (n int, err error) {
	f := e.in
	f.mu.Lock()
	defer f.mu.Unlock()
	for {
		switch {
		case f.abandoned:
			return 0, net.ErrClosed
		case hasPassed(f.readDeadline):
			return 0, os.ErrDeadlineExceeded
		case len(f.buffered) > 0:
			n = copy(p, f.buffered)
			f.consumeLocked(n)
			return n, nil
		case f.ended:
			return 0, io.EOF
		case len(f.offered) > 0:
			n = copy(p, f.offered)
			f.offered = f.offered[n:]
			if len(f.offered) == 0 {
				f.changed.Broadcast()
			}
			return n, nil
		}
		f.changed.Wait()
	}
}

func (e *pipeEnd) Write(p []byte) (int, error) {
	f := e.out
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ended || f.abandoned {
		return 0, io.ErrClosedPipe
	}
	if f.space != nil && len(f.buffered)+len(p) <= pipeResponses && f.space.TryAcquire(int64(len(p))) {
		f.buffered = append(f.buffered, p...)
		f.wakeLocked()
		return len(p), nil
	}
	f.offered = p
	defer func() { f.offered = nil }()
	for f.wakeLocked(); len(f.offered) > 0; f.awaitReaderLocked() {
		if f.ended || f.abandoned {
			return len(p) - len(f.offered), io.ErrClosedPipe
		}
		if hasPassed(f.writeDeadline) {
			return len(p) - len(f.offered), os.ErrDeadlineExceeded
		}
	}
	return len(p), nil
}

// ResumeWhenReadable returns false if a Read would not wait. Otherwise it has resume run on a new goroutine once that is so.
func (e *pipeEnd) ResumeWhenReadable(resume func()) bool {
	e.in.mu.Lock()
	defer e.in.mu.Unlock()
	if e.in.readableLocked() {
		return false
	}
	e.in.onReadable = resume
	return true
}

// CloseWrite lets the other end read what has been written, and then io.EOF.
func (e *pipeEnd) CloseWrite() error { return e.out.update(func() { e.out.ended = true }) }

func (e *pipeEnd) Close() error {
	_ = e.CloseWrite()
	return e.in.update(func() {
		e.in.abandoned = true
		e.in.setReadDeadlineLocked(time.Time{})
		e.in.consumeLocked(len(e.in.buffered))
	})
}

func (e *pipeEnd) SetReadDeadline(t time.Time) error {
	return e.in.update(func() { e.in.setReadDeadlineLocked(t) })
}

func (e *pipeEnd) SetWriteDeadline(t time.Time) error {
	return e.out.update(func() { e.out.writeDeadline = t })
}

func (e *pipeEnd) SetDeadline(t time.Time) error {
	_ = e.SetReadDeadline(t)
	return e.SetWriteDeadline(t)
}

func (*pipeEnd) LocalAddr() net.Addr  { return pipeAddr }
func (*pipeEnd) RemoteAddr() net.Addr { return pipeAddr }

// InProcess says that the first request is the gateway's own, so failed logins from loopback do not delay it.
func (*pipeEnd) InProcess() {}

// A serverEnd is the server's end of a pipe.
type serverEnd struct{ *pipeEnd }

// SetWriteDeadline does nothing. A server's deadline is too short for a slow link, and the tunnel has its own.
func (serverEnd) SetWriteDeadline(time.Time) error { return nil }

// Relayed exempts the connection from remoting.ServerOptions.TLSOnly.
func (serverEnd) Relayed() {}
