package mqtt

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	mochi "github.com/mochi-mqtt/server/v2"
	"github.com/mochi-mqtt/server/v2/packets"

	"github.com/sluicemq/sluice/sidecar/ingest"
)

const (
	connectWithin = 10 * time.Second // from the accept to the end of CONNECT
	packetWithin  = time.Minute      // to read a packet that has begun, or to write one
	grace         = 2 * time.Second  // to store and answer what has arrived when a connection must end
)

// A connection is a client's socket as mochi sees it: without messages, and with deadlines and an
// end that are not mochi's to decide.
type connection struct {
	net.Conn
	socket  net.Conn      // below TLS, whose Close would wait for the peer
	stream  io.ReadWriter // reads and writes Conn
	door    *Door
	client  ingest.Client
	inbox   *inbox
	workers sync.WaitGroup
	writing sync.Mutex
	held    chan heldAnswer // nil until an answer has had to wait for the upstream

	reading  context.Context // ends with the reason why nothing more is to be read
	hangUp   context.CancelCauseFunc
	storing  context.Context // ends when the grace after that is over
	attached *mochi.Client   // from CONNECT on
	tenancy  *tenancy        // once the client is let in

	// Only for the goroutine that reads.
	in          *bufio.Reader
	established bool
	forMochi    bytes.Buffer
	slab        []byte
	aliases     map[uint16]string
	will        *will
	fresh       []packets.Subscription // just made, and due retained messages
}

// serve returns when the connection is closed and all that it brought is stored or refused.
func (c *connection) serve(ctx context.Context) {
	storing, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	c.storing = storing
	c.reading, c.hangUp = context.WithCancelCause(ctx)
	_ = c.Conn.SetDeadline(time.Now().Add(connectWithin))
	closed := make(chan struct{})
	context.AfterFunc(c.reading, func() {
		defer close(closed)
		_ = c.SetReadDeadline(time.Now())
		select {
		case <-time.After(grace):
			giveUp()
		case <-storing.Done():
		}
		_ = c.socket.Close()
	})

	err := c.establish()
	c.inbox.close()
	c.inbox.settle()
	c.hangUp(err)
	c.workers.Wait()
	err = context.Cause(c.reading)
	if ctx.Err() != nil {
		err = packets.ErrServerShuttingDown
	}
	c.sayWhy(err)
	_ = c.Conn.Close()
	giveUp()
	<-closed
	c.in, c.slab, c.aliases, c.inbox, c.held, c.forMochi = nil, nil, nil, nil, nil, bytes.Buffer{} // mochi holds c while the session lasts
}

// establish has mochi read until the connection ends.
func (c *connection) establish() (err error) {
	defer func() {
		if p := recover(); p != nil { // its decoder reads past the end of a SUBSCRIBE without options
			err = fmt.Errorf("%w: %v", packets.ErrMalformedPacket, p)
		}
	}()
	return c.door.server.EstablishConnection("door", c)
}

func (c *connection) sayWhy(err error) {
	if !errors.Is(err, io.EOF) && !errors.Is(err, context.Canceled) {
		c.door.log.Debug("MQTT connection ended", "from", c.RemoteAddr(), "err", err)
	}
	code, ok := errors.AsType[packets.Code](err)
	if ok && c.established && c.v5() && code.Code >= packets.ErrUnspecifiedError.Code {
		_, _ = c.Write([]byte{packets.Disconnect << 4, 2, code.Code, 0})
	}
}

func (c *connection) v5() bool { return c.attached.Properties.ProtocolVersion == 5 }

// Write sends whole packets, from any goroutine.
func (c *connection) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	_ = c.SetWriteDeadline(time.Now().Add(packetWithin))
	n, err := c.stream.Write(p)
	if errors.Is(err, os.ErrDeadlineExceeded) { // after any other error the reader still takes what has arrived
		c.hangUp(err)
		_ = c.socket.Close() // nothing may follow half a packet
	}
	return n, err
}

// SetDeadline does nothing: mochi does not see the packets that keep a connection alive.
func (c *connection) SetDeadline(time.Time) error { return nil }

// Close does nothing: answers may still be due.
func (c *connection) Close() error { return nil }

// appendAck appends a PUBACK, PUBREC, PUBREL or PUBCOMP that says success.
func appendAck(to *bytes.Buffer, kind byte, id uint16) {
	first := kind << 4
	if kind == packets.Pubrel {
		first |= 2
	}
	to.Write([]byte{first, 2, byte(id >> 8), byte(id)})
}
