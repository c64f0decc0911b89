package mqtt

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/eclipse/paho.golang/packets"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/upstream/forward"
)

const (
	// maxBuffered is the number of unwritten bytes at which senders wait.
	maxBuffered = 64 << 10
	// maxIdle is how long a further connection stays open without a message.
	maxIdle = 30 * time.Second
)

var errRetired = fmt.Errorf("%w: the connection was closed while it was idle", forward.ErrRestart)

// A connection publishes within the server's limits. One goroutine reads and one writes, so that the reader never
// waits for the server to read.
type connection struct {
	limits
	server   *server
	index    int           // in Driver.conns
	lifetime time.Duration // 0: no limit
	timeout  time.Duration
	opened   time.Time
	meter    *link.Meter
	socket   net.Conn // below TLS, where Close does not block
	stream   io.ReadWriter
	in       *bufio.Reader
	session  *session // nil without downlinks
	maxID    uint16   // the highest packet id of a message
	// backlogStart is forward.Local's as the connection began. The server had no later message of the site for certain.
	backlogStart int64

	inPublish bool // the reader is within a PUBLISH

	sources  int         // number of flows; guarded by Driver.mu
	unwanted atomic.Bool // it gets no new flows

	turn     longlock.Mutex // its holder may publish
	calling  longlock.Mutex // its holder may use callID
	room     wake.Signal    // for the holder of turn
	buffered wake.Signal    // for the writer
	closed   chan struct{}

	mu      sync.Mutex
	out     []byte
	flights []flight // oldest first
	lastID  uint16
	aliases aliasTable
	pending *call
	pong    chan struct{} // closed by the next PINGRESP; nil if none is awaited
	err     error         // why it is closed
	refused bool          // the server has closed it while messages were in flight
}

// A flight is a message that the server has not acknowledged.
type flight struct {
	waited   time.Duration // the longest silence of the server while it was the oldest
	request  *request
	slot     int
	size     int
	topic    string
	stored   int64 // see publication
	echo     digest
	value    digest // 0 unless it sets or clears the retained value
	aliased  bool
	retain   bool
	dropped  bool // nobody subscribes to it, and it is not retained
	id       uint16
	released bool // QoS 2 has sent its PUBREL
}

func newConnection(s *server, index int, socket net.Conn, meter *link.Meter, timeout time.Duration) *connection {
	if encrypted, ok := socket.(*tls.Conn); ok {
		socket = encrypted.NetConn()
	}
	return &connection{
		server: s, index: index, timeout: timeout, opened: time.Now(), meter: meter, socket: socket, maxID: ignoredID - 1, aliases: aliasTable{},
		room: wake.NewSignal(), buffered: wake.NewSignal(), closed: make(chan struct{}),
	}
}

// run returns when the connection is closed.
func (c *connection) run() {
	var others sync.WaitGroup
	others.Go(c.write)
	if c.lifetime > 0 {
		others.Go(c.expire)
	}
	ctx, closed := context.WithCancel(context.Background())
	if c.session != nil {
		others.Go(func() { c.session.receive(ctx) })
	}
	c.close(c.read(ctx))
	closed()
	if c.session != nil {
		c.session.d.noteEnd(c)
	}
	others.Wait()
}

// open reports whether c is neither nil nor closed.
func (c *connection) open() bool { return c != nil && c.failure() == nil }

// failure returns why the connection is closed, or nil.
func (c *connection) failure() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// close leaves the messages in flight with an unknown outcome.
func (c *connection) close(cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closeLocked(cause)
}

func (c *connection) closeLocked(cause error) {
	switch {
	case c.err != nil:
		return
	case c.meter.StalledSince(c.opened):
		cause = fmt.Errorf("%w from %s within %s", forward.ErrUnanswered, c.server.Address, max(c.timeout, c.meter.Exceeded()))
		c.raiseAllowanceLocked()
	case forward.ClosedByPeer(cause):
		cause = fmt.Errorf("the connection to %s was closed: %w", c.server.Address, cause)
	}
	_, disconnected := errors.AsType[*disconnectError](cause)
	c.refused = len(c.flights) > 0 && (disconnected || forward.ClosedByPeer(cause)) && forward.RetryAfter(cause) == 0
	c.err, c.out = cause, nil
	_ = c.socket.Close()
	for len(c.flights) > 0 {
		c.resolveLocked(0, forward.Unknown, cause)
	}
	c.endPingLocked()
	close(c.closed)
}

// await waits until ready, which runs with mu locked, returns true. The caller holds turn.
func (c *connection) await(ctx context.Context, ready func() bool) error {
	for {
		c.mu.Lock()
		err := c.err
		done := err != nil || ready()
		c.mu.Unlock()
		if done {
			return err
		}
		select {
		case <-c.room:
		case <-c.closed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (c *connection) emptyLocked() bool { return len(c.flights) == 0 }

// reserve takes the turn and waits until no message is in flight. Without an error, the caller releases the turn.
func (c *connection) reserve(ctx context.Context) error {
	err := c.turn.LockContext(ctx)
	if err == nil {
		if err = c.await(ctx, c.emptyLocked); err != nil {
			c.turn.Unlock()
		}
	}
	return err
}

// publishLocked sends the message of a request's slot, and returns false if there is no room. Ids rise, so that a
// repeated acknowledgement fits no later message.
func (c *connection) publishLocked(p *publication, r *request, slot int) bool {
	id := c.lastID%c.maxID + 1
	if len(c.flights) >= c.window || len(c.out) >= maxBuffered || len(c.flights) > 0 && c.flights[0].id == id {
		return false
	}
	sent := c.aliases.apply(*p, &c.limits)
	c.lastID, c.out = id, sent.appendTo(c.out, c.qos, id)
	c.flights = append(c.flights, flight{
		request: r, slot: slot, size: sent.size(), topic: p.topic, stored: p.stored, echo: p.echo, aliased: sent.alias != 0, retain: p.retain, id: id,
	})
	if !p.superseded {
		c.flights[len(c.flights)-1].value = p.value
	}
	if p.echo != 0 {
		c.session.state.echoes.expect(p.echo, c.version == mqtt311)
	}
	r.sentLocked(slot)
	r.d.CountWire(sent.size())
	c.meter.Begin(sent.size())
	if len(c.flights) == 1 {
		c.allowOldestLocked()
	}
	c.buffered.Notify()
	return true
}

// resolveLocked ends a flight.
func (c *connection) resolveLocked(i int, status forward.Status, err error) {
	f := c.flights[i]
	if i == 0 {
		c.flights[0], c.flights = flight{}, c.flights[1:]
	} else {
		c.flights = slices.Delete(c.flights, i, i+1)
	}
	c.meter.End(f.size)
	if i == 0 && len(c.flights) > 0 {
		c.allowOldestLocked()
	}
	if f.aliased && status == forward.Stored {
		c.aliases[f.topic].known = true
	}
	if f.echo != 0 && status == forward.Stored {
		c.session.state.echoes.acknowledged(f.echo)
	} else if f.echo != 0 {
		c.session.state.echoes.unanswered(f.echo)
	}
	f.request.resolvedLocked(&f, status, err)
	c.room.Notify()
}

// ping waits for the server's response.
func (c *connection) ping(ctx context.Context) error {
	select {
	case <-c.startPing():
		return c.failure()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// startPing returns a channel that is closed by the response, or with the connection.
func (c *connection) startPing() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return c.closed
	}
	if c.pong == nil {
		c.pong = make(chan struct{})
		c.meter.Begin(0)
	}
	c.sendLocked(packets.PINGREQ<<4, 0)
	return c.pong
}

func (c *connection) endPingLocked() {
	if c.pong != nil {
		close(c.pong)
		c.pong = nil
		c.meter.End(0)
	}
}

func (c *connection) sendLocked(packet ...byte) {
	c.out = append(c.out, packet...)
	c.buffered.Notify()
}

// sendAckLocked sends a packet that has only a packet id.
func (c *connection) sendAckLocked(kind byte, id uint16) {
	first := kind << 4
	if kind == packets.PUBREL {
		first |= 2
	}
	c.sendLocked(first, 2, byte(id>>8), byte(id))
}

// write sends the buffered bytes, and keeps the connection alive.
func (c *connection) write() {
	interval := c.keepAlive * 4 / 5
	if c.index > 0 {
		interval = min(interval, maxIdle)
	}
	idle := time.NewTimer(interval)
	defer idle.Stop()
	var writing []byte
	for {
		select {
		case <-c.closed:
			return
		case <-idle.C:
			if c.index == 0 || !c.retireIfEmpty() {
				c.startPing()
			}
			continue
		case <-c.buffered:
		}
		c.mu.Lock()
		writing, c.out = c.out, writing[:0]
		c.mu.Unlock()
		if c.room.Notify(); len(writing) == 0 {
			continue
		}
		if _, err := c.stream.Write(writing); forward.ClosedByPeer(err) {
			return // the reader may still find acknowledgements and a DISCONNECT
		} else if err != nil {
			c.close(err)
		}
		if idle.Reset(interval); cap(writing) > 4*maxBuffered {
			writing = nil
		}
	}
}

func (c *connection) retireIfEmpty() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.emptyLocked() {
		c.closeLocked(errRetired)
	}
	return c.err != nil
}

// expire retires the connection after its lifetime.
func (c *connection) expire() {
	select {
	case <-c.closed:
	case <-time.After(c.lifetime):
		c.retire()
	}
}

// retire closes the connection between two messages.
func (c *connection) retire() {
	c.unwanted.Store(true)
	if c.reserve(context.Background()) != nil {
		return
	}
	defer c.turn.Unlock()
	if c.session != nil {
		c.session.finish()
	}
	c.close(errRetired)
}
