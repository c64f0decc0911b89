package httpguard

import (
	"context"
	"net"
	"time"

	"github.com/sluicemq/sluice/internal/net/prelogin"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

// maxQueued bounds the connections that wait to be served.
const maxQueued = remoting.DefaultMaxConns - MaxConnections

// A queueingListener yields a connection once its client has sent a byte and the table has a slot for it.
// Until then the connection takes no buffers.
type queueingListener struct {
	net.Listener
	ctx       context.Context
	table     *Conns
	allowance int64 // see trackedConn
	encrypted bool
	o         *Options
	ready     chan *trackedConn
}

// newQueueingListener accepts from l until ctx ends, and then closes l. It yields all remaining connections
// at once, so that they get their responses. The caller must call Accept until it fails.
func newQueueingListener(ctx context.Context, l net.Listener, o *Options, encrypted bool) net.Listener {
	q := &queueingListener{Listener: l, ctx: ctx, table: o.Conns, encrypted: encrypted, o: o, allowance: headerAllowance, ready: make(chan *trackedConn)}
	if encrypted {
		q.allowance += tlsAllowance
	}
	go func() {
		defer close(q.ready)
		sockets.ServeAdmitted(ctx, l, func(conn net.Conn) func() {
			login := o.Logins.Enter(conn) // here, so that new connections cannot crowd handshakes out of the table's lock
			return func() { q.enqueue(conn, login) }
		})
	}()
	return q
}

func (q *queueingListener) enqueue(conn net.Conn, login *prelogin.Entry) {
	defer q.table.queued.Add(-1)
	if q.table.queued.Add(1) > maxQueued || !q.table.admits(conn) {
		q.table.exceeded("waiting connections or file descriptors", "a new connection was closed")
		login.Leave()
		_ = conn.Close()
		return
	}
	first := q.awaitFirstByte(conn)
	if len(first) == 0 && q.ctx.Err() == nil {
		login.Leave()
		_ = conn.Close()
		return
	}
	stream := login.AwaitSlot(q.ctx, conn)
	if login != nil && !login.Pending() { // evicted
		return
	}
	c := &trackedConn{Conn: conn, stream: stream, login: login, table: q.table, allowance: q.allowance, unread: first, lingerFor: q.o.Timeout}
	if len(first) > 0 && !q.startsRequest(first[0]) {
		// The server rejects it. Without lingering, a sender that never reads gets an error from its next write.
		if c.lingerFor = 0; q.o.OnForeign != nil {
			q.o.OnForeign(conn.RemoteAddr(), first[0])
		}
	}
	q.ready <- c
}

// startsRequest reports whether b can be the first byte of a method, or of the handshake on a TLS listener.
func (q *queueingListener) startsRequest(b byte) bool {
	const tlsHandshake = 0x16
	return 'A' <= b && b <= 'Z' || q.encrypted && b == tlsHandshake
}

// awaitFirstByte returns nothing if the connection ends or times out, or the listener stops.
func (q *queueingListener) awaitFirstByte(conn net.Conn) []byte {
	_ = conn.SetReadDeadline(time.Now().Add(HeaderTimeout))
	interrupted := make(chan struct{})
	stop := context.AfterFunc(q.ctx, func() {
		defer close(interrupted)
		_ = conn.SetReadDeadline(time.Now())
	})
	first := make([]byte, 1)
	n, _ := conn.Read(first)
	if !stop() {
		<-interrupted // it must not override the server's deadline
	}
	return first[:n]
}

func (q *queueingListener) Accept() (net.Conn, error) {
	c, ok := <-q.ready
	if !ok {
		return nil, net.ErrClosed
	}
	for !q.table.add(c, q.ctx.Err() != nil) {
		time.Sleep(2 * time.Millisecond) // connections become evictable by time alone
	}
	return c, nil
}
