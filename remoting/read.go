package remoting

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol"
)

// lingerTime is how long a connection that stops waits for the peer's end, so
// that answers on the way are not cut off by a reset.
const lingerTime = 250 * time.Millisecond

// A server with more than crowd connections handles maxBursts of them at once, so that only those need a
// large stack. A burst counts for burstTurn at most, because it may be waiting for a slow peer or a full store.
const (
	crowd     = 1024
	maxBursts = 512
	burstTurn = 250 * time.Millisecond
)

// A resumer is a connection that can wait for bytes without a goroutine.
type resumer interface {
	// ResumeWhenReadable returns false if a Read would not wait. Otherwise it has resume run on a new goroutine once that is so.
	ResumeWhenReadable(resume func()) bool
}

// errSuspended means that Conn.resume has taken over as the reader. The goroutine that gets it must leave the connection alone.
var errSuspended = errors.New("the reader is suspended")

// run reads the connection to its end and leaves nothing behind: when it returns,
// all goroutines of the connection have ended and OnClose has been called.
// It returns false instead if the reader is suspended, which needs Conn.resume.
func (c *Conn) run(upgrade func() error) (ended bool) {
	err := c.armRead()
	if err == nil && upgrade != nil {
		err = upgrade()
	}
	return c.runAfter(err)
}

// runAfter is the rest of run, after a step with the result err.
func (c *Conn) runAfter(err error) (ended bool) {
	if err == nil {
		err = c.readLoop()
	}
	if errors.Is(err, errSuspended) {
		return false
	}
	c.w.awaitDeferred() // a peer that has stopped sending may still wait for its responses
	if errors.Is(err, errStopping) {
		<-c.tasks.shut()
		c.out.close(ErrClosed)
		c.failCalls()
		c.linger()
	} else {
		c.fail(err)
		c.logEnd()
	}
	c.releaseMemory()
	c.cancel(ErrClosed)
	c.endOpen()
	c.raw.Close()
	c.failCalls()
	<-c.tasks.shut()
	c.out.writer.stop()
	if c.ep.onClose != nil {
		c.ep.onClose(c)
	}
	return true
}

// linger says goodbye and waits for the peer to do so.
func (c *Conn) linger() {
	if closer, ok := c.nc.(interface{ CloseWrite() error }); ok && closer.CloseWrite() == nil {
		if tcp, ok := c.raw.(*net.TCPConn); ok && c.raw != c.nc {
			if tcp.CloseWrite() != nil {
				return
			}
		}
		if c.raw.SetReadDeadline(time.Now().Add(lingerTime)) == nil {
			c.rejectUnread()
			var rest [512]byte
			for _, err := c.raw.Read(rest[:]); err == nil; _, err = c.raw.Read(rest[:]) {
			}
		}
	}
}

// readLoop handles burst after burst: what one read brought, or what was left of
// it.
func (c *Conn) readLoop() error {
	for {
		var err error
		if c.ep.crowded.Load() {
			err = c.handleAndShrink()
		} else {
			err = c.handleReceived()
		}
		if err == nil {
			err = c.fill()
		}
		if err != nil {
			return err
		}
	}
}

// decoders are shared, because the headers of different connections are similar too.
var decoders = sync.Pool{New: func() any { return new(protocol.Decoder) }}

// handleReceived handles the complete frames in the read buffer.
func (c *Conn) handleReceived() error {
	c.decoder = decoders.Get().(*protocol.Decoder)
	defer func() {
		decoders.Put(c.decoder)
		c.decoder = nil
	}()
	for {
		frame, err := c.in.next()
		if err == nil && frame != nil {
			err = c.handleFrame(frame)
			// After a failed login the guard may wait, and the client should learn the cause before that.
			if err == nil && len(c.w.Buf) < burstMax && c.w.borrowed == nil && !c.denied {
				continue
			}
		}
		c.denied = false
		// Answers go out before an error ends the connection: the requests before
		// the bad one were good.
		if flushErr := c.flushBurst(); err == nil {
			err = flushErr
		}
		if err != nil || frame == nil {
			return err
		}
	}
}

// handleAndShrink is handleReceived for a server with many connections. The connection then waits
// without the stack that handlers need, and without buffers. Those are two thirds of its memory.
func (c *Conn) handleAndShrink() (err error) {
	c.ep.bursts <- struct{}{}
	done, late := make(chan error, 1), time.NewTimer(burstTurn)
	go func() {
		err := c.handleReceived()
		if err == nil && len(c.in.buf) < readStart && c.in.filled && c.in.r < c.in.w && !c.login.Pending() { // the rest is probably there
			if err = c.fill(); err == nil {
				err = c.handleReceived()
			}
		}
		done <- err
	}()
	select {
	case err = <-done:
		late.Stop()
		<-c.ep.bursts
	case <-late.C:
		<-c.ep.bursts
		err = <-done
	}
	if c.in.park() {
		c.cmd, c.w.Buf = protocol.Command{}, nil
		c.w.spare.Release()
	}
	return err
}

// fill waits for bytes and takes what there is.
func (c *Conn) fill() error {
	if !c.in.prepare() {
		if err := c.leaseFrame(c.ctx); err != nil {
			return err
		}
	}
	if !c.watched && c.large() {
		c.watched = true
		if err := c.armRead(); err != nil {
			return err
		}
	}
	for {
		if c.resume != nil && c.in.w == 0 && len(c.in.buf) < readStart && c.raw.(resumer).ResumeWhenReadable(c.resume) {
			return errSuspended // only a parked buffer is so small
		}
		n, err := c.stream.Read(c.in.buf[c.in.w:])
		if n > 0 {
			c.in.received(n)
			c.lastRead = c.ep.now()
			return nil
		}
		if err == nil {
			return io.ErrNoProgress
		}
		if !isTimeout(err) {
			return err
		}
		if err := c.rest(); err != nil {
			return err
		}
	}
}

// rest is called when the read deadline has passed: the connection has been
// silent, or the deadline is an old one. The deadline is set anew only here, so
// that it costs nothing while there is traffic.
func (c *Conn) rest() error {
	now := c.ep.now()
	if now-c.lastActive() >= c.idleTimeout() && c.calls.len() == 0 {
		return errIdle
	}
	if c.watched && now-c.lastRead >= shrinkAfter {
		c.in.shrink()
		if c.ep.crowded.Load() {
			c.in.park()
		}
		c.w.Buf = nil
		c.w.spare.Release()
		c.cmd = protocol.Command{} // it points into the old buffer
		c.out.trim()
		c.watched = c.large()
	}
	return c.armRead()
}

// large reports whether the connection holds memory that an idle one need not.
func (c *Conn) large() bool {
	return len(c.in.buf) > readStart || cap(c.w.Buf) > readStart || c.out.bulky.Load()
}

// lastActive is when something was last read or, without ExpectReads, written.
func (c *Conn) lastActive() time.Duration {
	if c.expectsReads.Load() {
		return c.lastRead
	}
	return max(c.lastRead, time.Duration(c.lastWrite.Load()))
}

// armRead sets the read deadline to when something is to be done about a silent
// connection.
func (c *Conn) armRead() error {
	now := c.ep.now()
	wait := c.lastActive() + c.idleTimeout() - now
	if c.watched {
		wait = min(wait, c.lastRead+shrinkAfter-now)
	}
	if wait <= 0 { // a call still waits, or half a frame fills a large buffer
		wait = min(time.Second, c.ep.idleTimeout)
	}
	if err := c.raw.SetReadDeadline(time.Now().Add(wait)); err != nil {
		return err
	}
	// stop sets the flag, then the deadline: here it is seen, or its deadline
	// comes after ours.
	if c.stopAsked.Load() {
		return errStopping
	}
	return nil
}

// stop lets the reader end after the burst it is handling.
func (c *Conn) stop() {
	c.stopAsked.Store(true)
	if err := c.raw.SetReadDeadline(time.Unix(1, 0)); err != nil {
		c.Close()
	}
}

// logEnd writes the one line that a connection's end deserves, if any.
func (c *Conn) logEnd() {
	err := c.out.cause()
	var bad *frameError
	switch {
	case errors.As(err, &bad):
		c.Observe(nil, protocol.Errorf(protocol.InvalidParameter, "malformed input: %s", bad.reason))
		c.ep.warn.Warn("connection closed: malformed input", "remote", c.name, "reason", bad.reason)
	case errors.Is(err, errWriteStuck), errors.Is(err, errHandshake), errors.Is(err, errFlushPanic), errors.Is(err, membudget.ErrEvicted):
		c.ep.warn.Warn("connection closed", "remote", c.name, "reason", err)
	case errors.Is(err, io.EOF), errors.Is(err, ErrClosed), errors.Is(err, errIdle), errors.Is(err, syscall.ECONNRESET):
		c.ep.log.Debug("connection closed", "remote", c.name, "reason", err)
	default:
		c.ep.log.Debug("connection lost", "remote", c.name, "reason", fmt.Sprint(err))
	}
}
