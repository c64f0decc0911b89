package kafka

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/upstream/forward"
)

const (
	maxResponseBytes = 16 << 20
	// maxThrottle bounds the pause that a broker's quota can ask for.
	maxThrottle = 5 * time.Minute
)

// A versionRange has the versions of a request that both sides understand.
type versionRange struct{ least, most int16 }

// spoken lists the requests of the driver. Later versions name topics by id, or change the transaction protocol.
var spoken = map[kmsg.Key]versionRange{
	kmsg.Produce: {3, 11}, kmsg.Fetch: {4, 12}, kmsg.ListOffsets: {1, 7}, kmsg.Metadata: {4, 12},
	kmsg.FindCoordinator: {1, 3}, kmsg.InitProducerID: {0, 4}, kmsg.AddPartitionsToTxn: {0, 3}, kmsg.EndTxn: {0, 3},
	kmsg.CreateTopics: {2, 7}, kmsg.DescribeConfigs: {1, 4}, kmsg.SASLHandshake: {1, 1}, kmsg.SASLAuthenticate: {0, 2},
}

var (
	errUnsupported = errors.New("the broker supports no suitable version of the request")
	errNotKafka    = errors.New("the response is not Kafka's; check the port, and whether it needs TLS")
)

// A conn is a connection to one broker, which responds to requests in their order.
type conn struct {
	address   string
	socket    net.Conn
	meter     *link.Meter
	formatter *kmsg.RequestFormatter
	opened    time.Time                  // just after any stall of the previous connection
	throttled *atomic.Pointer[time.Time] // the pool's
	// Set by the handshake.
	versions map[int16]int16 // by request key
	expires  time.Time       // of the login; zero if it does not

	writing longlock.Mutex // keeps requests in the order of calls

	mu         sync.Mutex
	calls      []*call // without a response, oldest first
	lastID     int32
	answeredID int32
	retired    bool  // it closes after its last response
	err        error // why it is closed
}

// A call is one request. Its other fields are valid once done is closed.
type call struct {
	done     chan struct{}
	id       int32
	size     int
	sent     bool // the broker may have received it
	response kmsg.Response
	err      error
}

func failedCall(err error) *call {
	c := &call{done: make(chan struct{}), err: err}
	close(c.done)
	return c
}

// await returns the response to a call, whose request must be of the matching type.
func await[R kmsg.Response](ctx context.Context, c *call) (response R, err error) {
	select {
	case <-c.done:
	case <-ctx.Done():
		return response, ctx.Err()
	}
	if c.err != nil {
		return response, c.err
	}
	return c.response.(R), nil
}

// start writes a request in the highest common version.
func (c *conn) start(ctx context.Context, request kmsg.Request) *call {
	version, known := c.versions[request.Key()]
	if !known && request.Key() != kmsg.ApiVersions.Int16() {
		return failedCall(fmt.Errorf("%w with the key %d", errUnsupported, request.Key()))
	}
	request.SetVersion(version)
	if err := c.writing.LockContext(ctx); err != nil {
		return failedCall(err)
	}
	defer c.writing.Unlock()
	c.mu.Lock()
	c.lastID++
	next := &call{done: make(chan struct{}), id: c.lastID, sent: true, response: request.ResponseKind()}
	c.mu.Unlock()
	if ctx.Err() != nil {
		return failedCall(ctx.Err())
	}
	frame := c.formatter.AppendRequest(nil, request, next.id)
	next.size = len(frame)
	if err := c.enqueue(next); err != nil {
		return failedCall(err)
	}
	stop := context.AfterFunc(ctx, func() { c.close(ctx.Err()) }) // nothing can follow a partial frame
	defer stop()
	if _, err := c.socket.Write(frame); err != nil {
		c.close(err)
	}
	return next
}

func (c *conn) enqueue(next *call) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.calls = append(c.calls, next)
		c.meter.Begin(next.size)
	}
	return c.err
}

// read completes calls until the connection is closed.
func (c *conn) read() {
	in := bufio.NewReader(progressReader{c})
	for {
		frame, err := readFrame(in)
		if err == nil {
			err = c.complete(frame)
		}
		if err != nil {
			c.close(err)
			return
		}
	}
}

// A progressReader keeps the Meter from closing a connection on which a large response arrives slowly.
type progressReader struct{ *conn }

func (r progressReader) Read(p []byte) (int, error) {
	n, err := r.socket.Read(p)
	if n > 0 {
		r.meter.Answered()
	}
	return n, err
}

func readFrame(in io.Reader) ([]byte, error) {
	var length [4]byte
	if _, err := io.ReadFull(in, length[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(length[:])
	if size < 4 || size > maxResponseBytes {
		return nil, errNotKafka
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(in, frame)
	return frame, err
}

// complete gives a frame to the oldest call.
func (c *conn) complete(frame []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	body := kbin.Reader{Src: frame}
	id := body.Int32()
	if id > 0 && id <= c.answeredID { // a repeat
		return nil
	} else if len(c.calls) == 0 || c.calls[0].id != id {
		return errNotKafka
	}
	oldest := c.calls[0]
	c.answeredID = id
	if oldest.response.IsFlexible() {
		kmsg.SkipTags(&body)
	}
	if err := oldest.response.ReadFrom(body.Src); err != nil {
		return fmt.Errorf("%w: %w", errNotKafka, err)
	}
	if throttled, ok := oldest.response.(kmsg.ThrottleResponse); ok {
		if millis, after := throttled.Throttle(); after && millis > 0 {
			// The broker responds at once, and then leaves further requests in the socket for that time (KIP-219).
			pause := min(time.Duration(millis)*time.Millisecond, maxThrottle)
			c.meter.Mute(pause)
			c.throttled.Store(new(time.Now().Add(pause)))
		}
	}
	c.calls[0], c.calls = nil, c.calls[1:]
	c.meter.End(oldest.size)
	close(oldest.done)
	if c.retired && len(c.calls) == 0 {
		return net.ErrClosed
	}
	return nil
}

// close fails all calls. The first cause counts.
func (c *conn) close(cause error) {
	if c.fail(cause) {
		_ = c.socket.Close()
	}
}

func (c *conn) fail(cause error) (first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return false
	}
	if c.meter.StalledSince(c.opened) {
		cause = forward.ErrUnanswered
	}
	c.err = &connError{c.address, cause}
	for _, waiting := range c.calls {
		waiting.err = c.err
		c.meter.End(waiting.size)
		close(waiting.done)
	}
	c.calls = nil
	return true
}

// usable reports whether the connection takes new requests. One whose login is about to expire is retired.
func (c *conn) usable() bool {
	c.mu.Lock()
	c.retired = c.retired || !c.expires.IsZero() && time.Now().After(c.expires)
	usable, drained := c.err == nil && !c.retired, c.retired && len(c.calls) == 0
	c.mu.Unlock()
	if drained {
		c.close(net.ErrClosed)
	}
	return usable
}

// retiredOnly reports whether the connection is still open for the responses to its last requests.
func (c *conn) retiredOnly() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.retired && c.err == nil
}

// A connError is the end of a connection.
type connError struct {
	address string
	cause   error
}

func (e *connError) Error() string { return fmt.Sprintf("broker %s: %v", e.address, e.cause) }
func (e *connError) Unwrap() error { return e.cause }
