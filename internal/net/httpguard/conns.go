package httpguard

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/net/fdlimit"
	"github.com/sluicemq/sluice/internal/net/prelogin"
)

// The server's buffers and parsed headers are outside the memory budget. These limits bound them.
const (
	MaxConnections  = 1024 // that are served at once
	MaxHeaderFields = 200
	maxHeaderBytes  = 64 << 10
	// EvictAfter is how long a client must have been silent before its connection yields to a new one.
	EvictAfter = 500 * time.Millisecond

	headerFieldCost = 128      // bytes that a parsed header line takes besides its text
	headerAllowance = 12 << 10 // bytes of headers that every connection may hold
	tlsAllowance    = 28 << 10 // further bytes for the handshake and for one record, which is read whole
	SharedHeaders   = 4 << 20  // bytes that all connections together may hold beyond their allowance
)

var errHeaderMemory = errors.New("too many requests with large headers are in flight")

// Conns tracks and bounds the connections of an HTTP server. At the limit, a new connection replaces
// the one whose client has been silent longest, or waits if all are in use.
type Conns struct {
	Limit          int    // of connections that are served at once
	Clients        bool   // connections may take only the file descriptors of clients; see package fdlimit
	OnNoDescriptor func() // is called for each connection that is closed for lack of one; may be nil
	// OnLimit (may be nil) is told of a limit that has rejected a connection or a request, and OnEvicted of each
	// silent connection that has yielded its slot. They must not block.
	OnLimit     func(limit, effect string)
	OnEvicted   func()
	queued      atomic.Int64 // connections that listeners have accepted and not added yet
	headerBytes atomic.Int64 // in use of SharedHeaders

	mu    sync.Mutex
	conns map[*trackedConn]struct{}
}

func (t *Conns) exceeded(limit, effect string) {
	if t.OnLimit != nil {
		t.OnLimit(limit, effect)
	}
}

// crowded reports whether the remaining slots should not go to idle connections.
func (t *Conns) crowded() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.conns) > t.Limit-t.Limit/8
}

// add registers c if there is a slot, if one can be freed, or if force is set.
func (t *Conns) add(c *trackedConn, force bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.conns) >= t.Limit && !force && !t.evictLocked() {
		return false
	}
	if t.conns == nil {
		t.conns = map[*trackedConn]struct{}{}
	}
	t.conns[c] = struct{}{}
	return true
}

// admits reports whether a new connection may keep its file descriptor. If not, it frees one for the next attempt.
func (t *Conns) admits(conn net.Conn) bool {
	if !t.Clients || fdlimit.AdmitsClient(conn) {
		return true
	}
	if t.OnNoDescriptor != nil {
		t.OnNoDescriptor()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.evictLocked()
	return false
}

// evictLocked closes the connection that has waited longest for its client, and reports whether there was one.
func (t *Conns) evictLocked() bool {
	var victim *trackedConn
	oldest := time.Now().Add(-EvictAfter)
	for c := range t.conns {
		if since, waiting := c.silentSince(); waiting && !since.After(oldest) {
			victim, oldest = c, since
		}
	}
	if victim != nil {
		_ = victim.Conn.Close()
		delete(t.conns, victim)
		if t.OnEvicted != nil {
			t.OnEvicted()
		}
	}
	return victim != nil
}

// closeAll closes all connections without lingering.
func (t *Conns) closeAll() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.conns {
		_ = c.Conn.Close()
	}
}

// setState is for http.Server.ConnState.
func (t *Conns) setState(conn net.Conn, state http.ConnState) {
	c := trackedOf(conn)
	if state == http.StateClosed {
		c.login.Leave()
	}
	if c.setState(state); state == http.StateClosed || state == http.StateHijacked {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.conns, c)
	}
}

// Usage returns the number of connections, and the bytes of SharedHeaders that they hold.
func (t *Conns) Usage() (conns int, headerBytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.conns), t.headerBytes.Load()
}

// Empty reports whether no connection is open.
func (t *Conns) Empty() bool { return !t.has(http.StateNew, http.StateActive, http.StateIdle) }

// Idle reports whether every connection has had a response and no request since.
func (t *Conns) Idle() bool { return !t.has(http.StateNew, http.StateActive) }

// NoneActive is Idle, but ignores connections that have not sent a request yet.
func (t *Conns) NoneActive() bool { return !t.has(http.StateActive) }

func (t *Conns) has(states ...http.ConnState) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.conns {
		c.mu.Lock()
		found := slices.Contains(states, c.state)
		c.mu.Unlock()
		if found {
			return true
		}
	}
	return false
}

// A trackedConn is a connection of a Conns, below TLS. The table's lock is taken before its own.
type trackedConn struct {
	net.Conn
	stream    io.ReadWriter // reads and writes Conn
	login     *prelogin.Entry
	table     *Conns
	allowance int64
	unread    []byte        // what the listener has read
	lingerFor time.Duration // at most, in Close; 0 if the client does not speak HTTP

	ctx      context.Context // has the Visitor, and ends with the server's requests
	handled  atomic.Bool     // the current request has reached the handler
	detached atomic.Bool     // Detach was called for the current request

	mu           sync.Mutex
	state        http.ConnState // until it is active, the server reads headers
	readingBody  bool
	requestEnded bool      // the current request was read whole, or its headers could not be read
	readSince    time.Time // zero unless a Read is in progress
	headerCost   int64     // estimated bytes that the headers of this request take
	charged      int64     // to table.headerBytes
}

// trackedOf returns the trackedConn below a connection of the server, or nil.
func trackedOf(conn net.Conn) *trackedConn {
	if encrypted, ok := conn.(*tls.Conn); ok {
		conn = encrypted.NetConn()
	}
	c, _ := conn.(*trackedConn)
	return c
}

func (c *trackedConn) Read(p []byte) (int, error) {
	if len(c.unread) > 0 {
		n := copy(p, c.unread)
		c.unread = c.unread[n:]
		return n, nil
	}
	if err := c.beginRead(); err != nil {
		c.endRequest()
		return 0, err
	}
	n, err := c.stream.Read(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readSince = (time.Time{}); c.readsHeaders() {
		c.headerCost += int64(n + headerFieldCost*bytes.Count(p[:n], []byte{'\n'}))
		c.requestEnded = err != nil
	}
	return n, err
}

// readsHeaders reports whether the server waits for a request's headers. The caller holds c.mu.
func (c *trackedConn) readsHeaders() bool {
	return c.state != http.StateActive && c.state != http.StateHijacked
}

// beginRead charges the earlier reads of incomplete headers. The read that completes them is never
// charged, because it may contain the start of the body.
func (c *trackedConn) beginRead() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if due := c.headerCost - c.allowance - c.charged; due > 0 && c.readsHeaders() {
		if c.table.headerBytes.Add(due) > SharedHeaders {
			c.table.headerBytes.Add(-due)
			c.table.exceeded("headers", errHeaderMemory.Error())
			// The server closes the connection on this type of error, instead of responding 400, which clients do not retry.
			return &net.OpError{Op: "read", Err: errHeaderMemory}
		}
		c.charged += due
	}
	c.readSince = time.Now()
	return nil
}

// CloseWrite lets the server deliver its response before it closes a connection with unread input.
func (c *trackedConn) CloseWrite() error {
	if conn, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return conn.CloseWrite()
	}
	return nil
}

func (c *trackedConn) setState(state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if state == http.StateClosed && !c.handled.Load() && c.headerCost > maxHeaderBytes { // net/http has responded by itself
		c.table.exceeded("headers", "the request line and the headers have more than 64 KiB")
	}
	if c.state = state; state != http.StateActive {
		c.handled.Store(false)
		c.detached.Store(false)
		c.table.headerBytes.Add(-c.charged)
		c.headerCost, c.charged, c.readingBody, c.requestEnded = 0, 0, false, false
	}
}

// silentSince returns since when the server waits for a request, or for the rest of one.
func (c *trackedConn) silentSince() (since time.Time, waiting bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.readSince, !c.readSince.IsZero() && (c.state != http.StateActive || c.readingBody)
}

// trackBody returns body, and counts the connection as waiting for its client until body ends.
func (c *trackedConn) trackBody(body io.ReadCloser) io.ReadCloser {
	c.setReadingBody(true)
	return trackedBody{body, c}
}

func (c *trackedConn) setReadingBody(reading bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readingBody = reading
}

type trackedBody struct {
	io.ReadCloser
	conn *trackedConn
}

func (b trackedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil {
		b.conn.setReadingBody(false)
	}
	if errors.Is(err, io.EOF) {
		b.conn.endRequest()
	}
	return n, err
}
