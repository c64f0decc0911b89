package mqtt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

const (
	takeOverDelay = 250 * time.Millisecond // to read what a client sent before it reconnected
	drainPeriod   = 2 * time.Second        // to store and acknowledge received messages when a connection must end
	discardPeriod = 250 * time.Millisecond // after that, to count the messages that were not read
)

// yield ends a connection whose session is wanted. A client that publishes, closes and connects again
// can overtake its own messages, so the connection first gets time to end by itself.
func (c *connection) yield() {
	time.AfterFunc(takeOverDelay, func() { c.hangUp(errTakenOver) })
}

// hangUp stops reading, and closes the socket after the drain and discard periods at the latest. It
// does not block. The first cause counts.
func (c *connection) hangUp(cause error) {
	c.hungUp.Do(func() {
		c.endReading(cause)
		_ = c.conn.SetReadDeadline(time.Now())
		c.wake()
		c.inbox.stopRetries(cause)
		c.drain = time.AfterFunc(drainPeriod, c.endStoring)
		c.cutOff = time.AfterFunc(drainPeriod+discardPeriod, func() { _ = c.socket.Close() })
	})
}

// finish ends the connection after the error that stopped its reader. It first waits until all
// received messages are stored or rejected.
func (c *connection) finish(err error) {
	d := c.door
	defer d.connections.running.Done()
	c.settle(err)
	c.hangUp(err)
	cause := context.Cause(c.reading)
	if c.session != nil {
		c.session.outbox.detach()
		c.tasks.Wait()
		d.groups.takeBack(c.session)
		c.reportEnd(cause)
	}
	c.endStoring()
	switch r, told := errors.AsType[reason](cause); {
	case told && r != errShuttingDown:
		d.connections.running.Go(c.closeGently)
	case errors.Is(err, errDisconnected) || errors.Is(err, io.EOF):
		c.close()
	default:
		c.closeNow()
	}
	if c.session != nil {
		d.leave(c.session, c.will, c.expiry)
	}
}

// settle waits until the received messages are handled, but not for space in the spool, nor for a silent client to read.
func (c *connection) settle(cause error) {
	if errors.Is(cause, errKeepAlive) {
		defer time.AfterFunc(drainPeriod, func() { _ = c.socket.Close() }).Stop()
	}
	c.inbox.stopRetries(cause)
	c.inbox.settle()
}

// closeGently discards input until the client closes or the time is over. Closing with unread
// input would reset the connection, and a client that is still sending would miss the last responses.
func (c *connection) closeGently() {
	conn, ok := c.conn.(interface{ CloseWrite() error })
	if !ok || conn.CloseWrite() != nil {
		c.closeNow()
		return
	}
	_ = c.socket.SetReadDeadline(time.Time{})
	c.countUnread()
	_, _ = io.Copy(io.Discard, c.socket)
	c.close()
}

// closeNow discards the input that has arrived, and waits for no more.
func (c *connection) closeNow() {
	deadline := time.Now()
	if socket, ok := c.socket.(interface{ CloseRead() error }); ok {
		_ = socket.CloseRead() // fails only if the peer is gone; in either case reads no longer block
		deadline = time.Time{}
	}
	_ = c.socket.SetReadDeadline(deadline)
	c.countUnread()
	c.close()
}

// countUnread skips the remaining packets of an accepted client, and reports those of QoS 0 as dropped.
func (c *connection) countUnread() {
	if c.session == nil {
		return
	}
	in := c.door.borrowInput(c.unread, c.stream)
	defer c.door.returnInput(in)
	for body := c.bodyLeft; ; {
		if _, err := in.Discard(body); err != nil {
			return
		}
		h, err := readHeader(in.Reader, c.version)
		if err != nil {
			return
		}
		if body = h.length; h.atMostOnce() {
			c.dropUnread()
		}
	}
}

// dropUnread reports a message that was not decoded, so that its topic and size are unknown.
func (c *connection) dropUnread() {
	c.door.drops.report(notStored, ingest.Skip{Source: c.session.id, Messages: 1})
}

func (c *connection) close() {
	_ = c.conn.Close()
	c.drain.Stop()
	c.cutOff.Stop()
	c.door.connections.remove(c)
}

// reportEnd logs why an accepted connection ends, and tells a client of MQTT 5.
func (c *connection) reportEnd(err error) {
	r, told := errors.AsType[reason](err)
	if told && c.version == mqtt5 {
		_ = c.write([]byte{packets.DISCONNECT << 4, 2, byte(r.code), 0})
	}
	switch r.code {
	case codeMalformed, codeProtocolError, codeTooLarge, codeBadAlias: // the reader's errors; account has recorded those of messages
		c.door.record(ingest.Attempt{Client: c.client, Name: c.session.id}, err)
	}
	if r == errMemoryWanted || errors.Is(err, membudget.ErrEvicted) {
		c.door.o.Ingest.Exceeded("memory", c.session.id, "a connection was closed, because others waited for its memory")
	}
	attributes := []any{"client", c.session.id, "from", c.conn.RemoteAddr(), "err", err}
	switch {
	case told && r != errShuttingDown:
		c.door.warnOf("MQTT connection closed", fmt.Sprintf("%#x", byte(r.code)), attributes...)
	case errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, membudget.ErrEvicted):
		c.door.warnOf("MQTT connection closed", "stalled", attributes...)
	default:
		c.door.log.Debug("MQTT connection ended", attributes...)
	}
}
