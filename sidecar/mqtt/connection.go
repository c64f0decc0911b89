package mqtt

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/net/rawsocket"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

const (
	connectTimeout = 10 * time.Second // from the accept to the end of CONNECT
	packetTimeout  = time.Minute      // to read more of a packet that has begun, or to write one
)

// A connection is one client's socket. While idle it has no buffers and at most one small
// goroutine; storing and delivering run on the workers of the Door.
type connection struct {
	door   *Door
	conn   net.Conn
	socket net.Conn      // below TLS, whose Close would wait for the peer
	stream io.ReadWriter // reads and writes conn

	reading    context.Context // ends with the reason why nothing more is read
	storing    context.Context // ends with the drain period
	endReading context.CancelCauseFunc
	endStoring context.CancelFunc
	hungUp     sync.Once
	drain      *time.Timer // set by hangUp
	cutOff     *time.Timer // likewise

	// Set by the handshake.
	dialect
	client    ingest.Client
	session   *session // nil until the client is accepted
	bridge    bool
	keepAlive time.Duration // the longest silence; 0: no limit
	window    int           // unacknowledged deliveries that the client accepts

	inbox   inbox
	held    heldResponses
	tasks   sync.WaitGroup // that write to the client
	writing longlock.Mutex
	idling  sync.Mutex
	watch   *watch // of the last idle period; guarded by idling

	// Only for the goroutine that reads.
	first        [64]byte // receives the bytes that end an idle period
	readDeadline time.Time
	bodyLeft     int    // bytes of the last packet that are not consumed
	unread       []byte // buffered when reading ended
	lastName     string // of the last PUBLISH
	aliases      map[uint16]string
	will         *will
	expiry       time.Duration // of the session, after the connection

	expectsResponses bool // the client has sent something other than QoS 0
}

func newConnection(d *Door, socket net.Conn) *connection {
	c := &connection{door: d, conn: socket, socket: socket, client: ingest.ClientOf(socket)}
	if d.o.TLS != nil {
		c.conn = tls.Server(socket, d.o.TLS)
	}
	c.stream = rawsocket.Wrap(c.conn)
	c.reading, c.endReading = context.WithCancelCause(context.Background())
	c.storing, c.endStoring = context.WithCancel(context.Background())
	c.inbox.init(c)
	c.readDeadline = time.Now().Add(connectTimeout)
	_ = c.conn.SetDeadline(c.readDeadline)
	return c
}

// write sends parts that together are whole packets. Any goroutine may call it. After a failure the
// reader still gets what has arrived, and then ends the connection.
func (c *connection) write(parts ...[]byte) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	_ = c.conn.SetWriteDeadline(time.Now().Add(packetTimeout))
	for _, part := range parts {
		if len(part) == 0 {
			continue
		}
		if _, err := c.stream.Write(part); err != nil {
			if errors.Is(err, os.ErrDeadlineExceeded) {
				c.hangUp(err)
				_ = c.socket.Close() // nothing may follow half a packet
			}
			return err
		}
	}
	return nil
}

// connections is the set of open connections.
type connections struct {
	running sync.WaitGroup // until a connection has released its session

	mu       sync.Mutex
	open     map[*connection]struct{}
	stopping bool
}

// add reports false if limit connections are open.
func (s *connections) add(c *connection, limit int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.open) >= limit {
		return false
	}
	s.open[c] = struct{}{}
	if s.running.Add(1); s.stopping {
		c.hangUp(errShuttingDown)
	}
	return true
}

func (s *connections) remove(c *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, c)
}

func (s *connections) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.open)
}

func (s *connections) isStopping() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stopping
}

// beginStop hangs up all connections, and those that are added later.
func (s *connections) beginStop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopping = true
	for c := range s.open {
		c.hangUp(errShuttingDown)
	}
}
