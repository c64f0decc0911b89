package forwarding

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/memnet"
)

// All servers listen on linkHost. The host by which the sidecar names one selects the way to it.
const (
	linkHost        = "127.0.0.1"   // over the link, as is any host not named here
	localHost       = "127.0.0.200" // without delay or faults
	unreachableHost = "127.0.0.201"
)

type direction int

const (
	requests direction = iota
	responses
)

// A frameReader returns the next unit of a server's output, and whether it responds to a request.
type frameReader func(*bufio.Reader) (frame []byte, isResponse bool, err error)

// A link is the network between the sidecar and its upstreams. It implements sockets.Network. Like TCP,
// it delays or disconnects, and never drops bytes within a connection. All its faults end by themselves.
type link struct {
	*memnet.Network
	ctx       context.Context
	latency   time.Duration // one way
	bandwidth int           // bytes per second and direction, for all connections together; 0: unlimited
	readFrame frameReader
	relays    sync.WaitGroup

	mu                     sync.Mutex
	connections            map[*connection]bool
	blockedUntil           [2]time.Time // by direction
	refuseUntil, echoUntil time.Time
	busyUntil              [2]time.Time // by direction
	carried                int          // bytes in both directions
}

func newLink(t *testing.T, network *memnet.Network, k kind, latency time.Duration) *link {
	ctx, cancel := context.WithCancel(context.Background())
	l := &link{Network: network, ctx: ctx, readFrame: k.readFrame, connections: map[*connection]bool{}, latency: latency}
	t.Cleanup(func() {
		cancel()
		l.relays.Wait()
	})
	return l
}

type connection struct {
	reset        context.CancelFunc
	blockedUntil time.Time // in both directions; guarded by link.mu
}

func (l *link) Dial(ctx context.Context, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	address = net.JoinHostPort(linkHost, port)
	if host == localHost {
		return l.Network.Dial(ctx, address)
	}
	c := new(connection)
	if !l.awaitDelivery(ctx, c, requests, time.Now().Add(2*l.latency)) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if host == unreachableHost || time.Now().Before(l.refuseUntil) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	server, err := l.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	client, near, err := l.pipe()
	if err != nil {
		return nil, err
	}
	ctx, c.reset = context.WithCancel(l.ctx)
	l.connections[c] = true
	l.relays.Go(func() { l.relay(ctx, c, requests, near, server, readChunk) })
	l.relays.Go(func() { l.relay(ctx, c, responses, server, near, l.readFrame) })
	l.relays.Go(func() {
		<-ctx.Done()
		_, _ = near.Close(), server.Close()
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.connections, c)
	})
	return client, nil
}

// pipe returns both ends of a new connection.
func (l *link) pipe() (dialed, accepted net.Conn, err error) {
	listener, err := l.Listen("127.0.0.1:0")
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = listener.Close() }()
	if dialed, err = l.Network.Dial(context.Background(), listener.Addr().String()); err == nil {
		accepted, err = listener.Accept()
	}
	return dialed, accepted, err
}

// relay copies one direction. Frames that were sent before a close are still delivered, so a request
// can arrive long after its sender has given up.
func (l *link) relay(ctx context.Context, c *connection, d direction, from io.Reader, to io.Writer, read frameReader) {
	type packet struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan packet, 1024)
	l.relays.Go(func() {
		defer close(inFlight)
		var recent [][]byte
		for in := bufio.NewReader(from); ; {
			frame, isResponse, err := read(in)
			if err != nil {
				return
			}
			if isResponse && l.echoes() {
				// The copy of an earlier response comes first, where it could be taken for this one.
				recent = append(recent[max(len(recent)-2, 0):], frame)
				frame = slices.Concat(recent[0], frame)
			}
			select {
			case inFlight <- packet{frame, l.enqueue(d, len(frame))}:
			case <-ctx.Done():
				return
			}
		}
	})
	for p := range inFlight {
		if !l.awaitDelivery(ctx, c, d, p.due) {
			break
		}
		_, _ = to.Write(p.data) // the opposite direction notices a closed peer, after its last frame
	}
	c.reset()
}

// enqueue returns when bytes that are sent now arrive.
func (l *link) enqueue(d direction, bytes int) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	wait := max(time.Until(l.busyUntil[d]), 0)
	if l.bandwidth > 0 {
		wait += time.Duration(bytes) * time.Second / time.Duration(l.bandwidth)
	}
	l.busyUntil[d], l.carried = time.Now().Add(wait), l.carried+bytes
	return l.busyUntil[d].Add(l.latency)
}

// awaitDelivery waits until due and until no fault blocks the direction. It returns false if ctx ends first.
func (l *link) awaitDelivery(ctx context.Context, c *connection, d direction, due time.Time) bool {
	for {
		l.mu.Lock()
		wait := max(time.Until(due), time.Until(l.blockedUntil[d]), time.Until(c.blockedUntil))
		l.mu.Unlock()
		if wait <= 0 {
			return ctx.Err() == nil
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return false
		}
	}
}

func (l *link) echoes() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Now().Before(l.echoUntil)
}

// disconnect resets all connections, losing the frames in flight, and refuses new ones for a time.
func (l *link) disconnect(until time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refuseUntil = until
	for c := range l.connections {
		c.reset()
	}
}

// block delays all traffic in some directions.
func (l *link) block(until time.Time, directions ...direction) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, d := range directions {
		l.blockedUntil[d] = until
	}
}

// strand delays the existing connections only, as after a change of the route. New ones overtake them.
func (l *link) strand(until time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.connections {
		c.blockedUntil = until
	}
}

// echo makes responses arrive more than once.
func (l *link) echo(until time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.echoUntil = until
}

func readChunk(in *bufio.Reader) ([]byte, bool, error) {
	if _, err := in.Peek(1); err != nil {
		return nil, false, err
	}
	chunk := make([]byte, in.Buffered())
	_, err := io.ReadFull(in, chunk)
	return chunk, false, err
}

// readRocketMQFrame reads a frame that begins with its length, as Kafka's do too.
func readRocketMQFrame(in *bufio.Reader) ([]byte, bool, error) {
	length, err := in.Peek(4)
	if err != nil {
		return nil, false, err
	}
	frame := make([]byte, 4+binary.BigEndian.Uint32(length))
	_, err = io.ReadFull(in, frame)
	return frame, true, err
}

func readNATSFrame(in *bufio.Reader) ([]byte, bool, error) {
	line, err := in.ReadBytes('\n')
	if err != nil || !bytes.HasPrefix(line, []byte("MSG ")) && !bytes.HasPrefix(line, []byte("HMSG ")) {
		return line, false, err
	}
	fields := bytes.Fields(line)
	size, err := strconv.Atoi(string(fields[len(fields)-1]))
	if err != nil {
		return nil, false, err
	}
	payload := make([]byte, size+len("\r\n"))
	_, err = io.ReadFull(in, payload)
	return append(line, payload...), true, err
}
