package jetstream

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sync/semaphore"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A natsConn is one publishing connection and its unanswered messages. Reply subjects have the form
//
//	<inbox prefix>.<unique to the connection>.<reply number in base 36>
type natsConn struct {
	s      *Driver
	nc     *nats.Conn
	socket *queuedConn
	inbox  string // reply subjects without the number
	opened time.Time

	webSocket bool // so it may compress

	alive context.Context // ends with the connection; its cause says why
	end   context.CancelCauseFunc

	// writer holds the encoder while no flight is being published. Flights therefore reach the server
	// whole and in the order of their reply numbers.
	writer     chan *encoder
	room       wake.Signal         // signalled when the writer should check the window again
	batchLimit atomic.Int64        // messages in an atomic batch
	reads      *semaphore.Weighted // of readUnits

	inspection
	reader reader
	guests guests
	corked corked

	mu       sync.Mutex
	acks     ackReader
	flights  []*flight // by reply number
	requests map[uint64]*apiRequest
	next     uint64 // reply number
	answers  uint64 // count of all responses
	newest   uint64 // highest reply number of an answered publish
	pending  int    // unanswered messages
	watchdog *time.Timer
	watching bool
	// highest is the highest sequence that the stream has acknowledged. regressed is the lowest one
	// that it has since assigned a second time, or 0.
	highest, regressed uint64
}

// watchdogTicks is how often in a timeout the watchdog looks at the flights.
const watchdogTicks = 4

func newNATSConn(s *Driver, nc *nats.Conn, socket *queuedConn) (*natsConn, error) {
	c := &natsConn{
		s: s, nc: nc, socket: socket, inbox: s.o.InboxPrefix + "." + inboxToken() + ".", opened: time.Now(),
		writer: make(chan *encoder, 1), room: wake.NewSignal(), requests: map[uint64]*apiRequest{}, reads: semaphore.NewWeighted(readUnits),
		webSocket:  strings.HasPrefix(nc.ConnectedUrl(), "ws"),
		acks:       newAckReader(s.o.Stream, cmp.Or(s.o.Domain, nc.ConnectedDomain()), s.o.Domain != ""),
		inspection: inspection{lock: make(chan struct{}, 1), denied: map[string]error{}},
	}
	c.alive, c.end = context.WithCancelCause(context.Background())
	c.guests = guests{arrived: wake.NewSignal(), all: map[chan struct{}]func(error){}}
	c.writer <- newEncoder()
	c.batchLimit.Store(int64(min(defaultBatchLimit, s.o.MaxPending)))
	nc.SetClosedHandler(func(*nats.Conn) { c.close(cmp.Or(quoteServer(nc.LastError()), nats.ErrConnectionClosed)) })
	nc.SetErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { c.serverError(err) })
	answers, err := nc.Subscribe(c.inbox+"*", c.receive)
	if err == nil {
		err = answers.SetPendingLimits(-1, -1) // the window bounds them
	}
	if err != nil { // a denial of the subscription may have closed the connection already
		return nil, cmp.Or(context.Cause(c.alive), fmt.Errorf("cannot subscribe to acknowledgements: %w", err))
	}
	return c, nil
}

// inboxToken returns 60 random bits in as few characters as possible. They cross the link twice for each message.
func inboxToken() string {
	var random [8]byte
	rand.Read(random[:]) // never fails
	return base64.RawURLEncoding.EncodeToString(random[:])[:10]
}

// close ends the connection and all its flights. The first cause counts.
func (c *natsConn) close(cause error) {
	if c.s.meter.StalledSince(c.opened) {
		cause = c.overdue()
	}
	c.end(cause)
	c.guests.tell(context.Cause(c.alive))
	_ = c.socket.Close()
	c.nc.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.flights) > 0 {
		c.finishLocked(c.flights[len(c.flights)-1], context.Cause(c.alive))
	}
	if c.watchdog != nil {
		c.watchdog.Stop()
	}
}

func (c *natsConn) overdue() error {
	return fmt.Errorf("%w within %s", forward.ErrUnanswered, c.s.o.AckTimeout)
}

func (c *natsConn) reply(number uint64) string {
	var buf [64]byte
	return string(strconv.AppendUint(append(buf[:0], c.inbox...), number, 36))
}

// begin waits until f may be published and returns the encoder. The caller must then call seal.
func (c *natsConn) begin(ctx context.Context, f *flight) (*encoder, error) {
	e, err := c.takeEncoder(ctx)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := context.Cause(c.alive); err != nil {
		c.writer <- e
		return nil, err
	}
	f.first, f.floor, f.open, f.done = c.next, c.highest, true, make(chan struct{})
	c.next += uint64(len(f.slots))
	c.flights = append(c.flights, f)
	c.watchLocked()
	return e, nil
}

// takeEncoder waits for the encoder, which the caller gives back with putEncoder.
func (c *natsConn) takeEncoder(ctx context.Context) (*encoder, error) {
	select {
	case e := <-c.writer:
		return e, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *natsConn) putEncoder(e *encoder) {
	e.release()
	c.writer <- e
}

// publish sends the encoder's current message as slot i of f, once the window has room. request is
// the number of bytes that must reach the server before it can answer.
func (c *natsConn) publish(ctx context.Context, f *flight, i int, e *encoder, request int) error {
	for {
		reserved, err := c.reserve(f, i, e.bareID, request)
		if err != nil {
			return err
		}
		if reserved {
			break
		}
		select {
		case <-c.room:
		case <-c.socket.drained:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	reply := ""
	if f.batchID == "" || i == len(f.slots)-1 {
		reply = c.reply(f.first + uint64(i))
	}
	m := e.finish(reply)
	size := len("HPUB   000 000\r\n\r\n") + len(f.subject) + len(reply) + e.size()
	if c.webSocket {
		c.s.meter.CountCompressed(size, c.s.CountWire)
	} else {
		c.s.CountWire(size)
	}
	return c.write(m, size)
}

// reserve marks slot i as unanswered, unless the window or the socket's queue is full.
func (c *natsConn) reserve(f *flight, i int, bareID bool, request int) (reserved bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case f.finished || f.failed.Load():
		return false, cmp.Or(context.Cause(c.alive), forward.ErrAfterFailure)
	case c.pending >= c.s.o.MaxPending || c.socket.full():
		return false, nil
	}
	if n := len(f.metered); n == 0 || f.metered[n-1] < request {
		request += request / 4 // so that a growing batch is registered only a few times
		f.metered = append(f.metered, request)
		c.s.meter.Begin(request)
	}
	f.slots[i].Status, f.slots[i].SharedID = forward.Unknown, bareID
	f.pending++
	c.pending++
	return true, nil
}

// seal records that no more messages of f will be published, and lets the next flight begin.
func (c *natsConn) seal(f *flight, e *encoder) {
	c.mu.Lock()
	if f.open = false; f.pending == 0 {
		c.finishLocked(f, nil)
	}
	c.mu.Unlock()
	c.putEncoder(e)
}

// await returns when f is finished. If ctx ends first, it abandons f.
func (c *natsConn) await(ctx context.Context, f *flight) {
	select {
	case <-f.done:
	case <-ctx.Done():
		c.abandon(f, ctx.Err())
	}
}

func (c *natsConn) abandon(f *flight, cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.finishLocked(f, cause)
}

// finishLocked stops waiting for answers to f. Its unanswered messages get cause as their error.
func (c *natsConn) finishLocked(f *flight, cause error) {
	if f.finished {
		return
	}
	if f.pending > 0 {
		f.failed.Store(true)
		for i := range f.slots {
			if f.slots[i].Status == forward.Unknown {
				f.slots[i].Err = cause
			}
		}
	}
	c.pending -= f.pending
	f.pending, f.finished = 0, true
	i := slices.Index(c.flights, f)
	c.flights = slices.Delete(c.flights, i, i+1)
	for _, size := range f.metered {
		c.s.meter.End(size)
	}
	close(f.done)
	c.room.Notify()
}

// receive handles one response. The library calls it for one message at a time.
func (c *natsConn) receive(m *nats.Msg) {
	number, err := strconv.ParseUint(strings.TrimPrefix(m.Subject, c.inbox), 36, 64)
	if err != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answers++
	if r := c.requests[number]; r != nil {
		r.respond(m, nil)
		return
	}
	at := sort.Search(len(c.flights), func(i int) bool { return c.flights[i].first > number }) - 1
	if at < 0 {
		return
	}
	f := c.flights[at]
	i := number - f.first
	if i >= uint64(len(f.slots)) || f.slots[i].Status != forward.Unknown {
		return
	}
	a := c.acks.read(m)
	if a.foreign && f.covered {
		return
	}
	if f.batchID != "" && a.err == nil && a.count != len(f.slots) {
		// A server without atomic batches has stored the messages singly, and answered only the last.
		c.finishLocked(f, fmt.Errorf("%w of a batch of %d messages", errBadAck, len(f.slots)))
		return
	}
	if a.tracked && !a.duplicate && f.generation == c.s.generation.Load() {
		if first := a.sequence - uint64(max(a.count, 1)-1); first <= f.floor {
			c.regressed = min(cmp.Or(c.regressed, first), first)
		}
		c.highest = max(c.highest, a.sequence)
	}
	c.newest = max(c.newest, number)
	c.recordLocked(f, int(i), a)
}

func (c *natsConn) recordLocked(f *flight, i int, a ack) {
	c.s.meter.Answered()
	c.pending -= f.record(i, a)
	if f.pending == 0 && !f.open {
		c.finishLocked(f, nil)
	}
	// Waking the writer for each free place would make it write single messages.
	if limit := c.s.o.MaxPending; a.err != nil || limit-c.pending >= min(limit/8, 64) {
		c.room.Notify()
	}
}

// serverError handles an error that leaves the connection open. The server sends one for each denied
// publish, and names only its subject.
func (c *natsConn) serverError(err error) {
	text := err.Error()
	_, rest, _ := strings.Cut(text, "Publish to ")
	quoted, _ := strconv.QuotedPrefix(rest)
	subject, _ := strconv.Unquote(quoted)
	switch {
	case errors.Is(err, nats.ErrMaxSubscriptionsExceeded), strings.Contains(text, "Subscription to "):
		c.close(fmt.Errorf("cannot receive acknowledgements; allow subscriptions to %s.> or set inbox_prefix: %w", c.s.o.InboxPrefix, err))
	case errors.Is(err, nats.ErrPermissionViolation) && subject != "":
		c.deny(subject, err)
		c.guests.tell(err)
	default:
		c.s.logger.Warn("nats error", "err", err)
	}
}

// deny fails the oldest unanswered publish to subject.
func (c *natsConn) deny(subject string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.requests {
		if r.subject == subject {
			r.respond(nil, err)
		}
	}
	for _, f := range c.flights {
		if f.subject == subject && f.pending > 0 {
			c.recordLocked(f, f.oldestUnanswered(), ack{err: err})
			return
		}
	}
}

func (c *natsConn) watchLocked() {
	if c.watching || len(c.flights) == 0 {
		return
	}
	c.watching = true
	c.watchdog = time.AfterFunc(c.s.o.AckTimeout/watchdogTicks, c.expire)
}

// expire fails the flights whose answers are lost while the connection works: a later publish has
// been answered, but for a whole timeout none of this flight or of an earlier one. The meter closes
// a connection on which nothing is answered.
func (c *natsConn) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	moving := false
	for _, f := range slices.Clone(c.flights) {
		moving, f.heard = moving || f.heard, false
		i := f.oldestUnanswered()
		if moving || i < 0 || c.newest <= f.first+uint64(i) {
			f.idleTicks = 0
		} else if f.idleTicks++; f.idleTicks > watchdogTicks {
			c.finishLocked(f, c.overdue())
		}
	}
	c.watching = false
	c.watchLocked()
}

// suspectsLoss reports whether the stream has assigned a sequence twice.
func (c *natsConn) suspectsLoss() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.regressed > 0
}
