package replica

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"time"

	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/internal/net/rawsocket"
	"github.com/sluicemq/sluice/sockets"
)

const (
	// maxHandshakes bounds the connections that have not yet shown a valid hello.
	maxHandshakes = 64
	// handshakeTimeout covers an Apache slave, which may wait 5 s before it sends anything.
	handshakeTimeout = 10 * time.Second
	// rejectionLogInterval is the shortest time between two log lines about rejected connections.
	rejectionLogInterval = 10 * time.Second
)

// listen serves the replication port until ctx ends.
func (r *Replica) listen(ctx context.Context) {
	handshakes := make(chan struct{}, maxHandshakes)
	warnings := rate.Sometimes{Interval: rejectionLogInterval}
	sockets.Serve(ctx, r.listener, func(raw net.Conn) {
		defer func() { _ = raw.Close() }()
		defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
		select {
		case handshakes <- struct{}{}:
		default:
			return
		}
		timer := time.AfterFunc(handshakeTimeout, func() { _ = raw.Close() })
		serve, err := r.accept(raw)
		timer.Stop()
		<-handshakes
		if serve != nil {
			serve()
		}
		if err != nil && ctx.Err() == nil {
			warnings.Do(func() {
				r.log.Warn("rejected a connection to the replication port", "from", raw.RemoteAddr().String(), "err", err)
			})
		}
	})
}

// accept runs the handshake. If the peer is a slave of this master or asks for records, it returns the function that serves it.
func (r *Replica) accept(raw net.Conn) (serve func(), err error) {
	first := make([]byte, 1)
	if _, err := io.ReadFull(raw, first); err != nil {
		return nil, nil // a port check
	}
	socket := raw
	raw = rawsocket.WrapConn(raw)
	raw = &prefixedConn{raw, io.MultiReader(bytes.NewReader(first), raw)}
	if first[0] == 0 {
		return r.acceptApache(raw)
	}
	conn, err := r.security.Server(raw)
	if err != nil {
		return nil, err
	}
	theirs, err := conn.ReceiveHello()
	if err != nil {
		conn.Reject(err)
		return nil, err
	}
	ours := r.hello()
	if err := checkIdentity(&ours, &theirs); err != nil {
		_ = conn.SendHello(ours) // the peer finds the same error in it
		if errors.Is(err, errSelf) {
			return nil, nil
		}
		return nil, err
	}
	r.observe(&theirs)
	if theirs.Master {
		r.retry.Notify()
	}
	m := r.master.Load() // before the hello, which then has its epoch
	s := r.store.Load()
	ours = r.hello()
	err = conn.SendHello(ours)
	if err == nil && theirs.Repair {
		return func() { r.serveRepairs(conn, s, &ours, &theirs) }, nil
	}
	if err != nil || !ours.Master || m == nil {
		return nil, nil
	}
	if theirs.RelayFor.IsValid() {
		return func() { m.serveRelayed(conn, socket, theirs.RelayFor) }, nil
	}
	if !theirs.Follow {
		return nil, nil
	}
	return func() { m.serveSlave(conn, &ours, &theirs) }, nil
}

// A prefixedConn returns bytes that were read from it once more.
type prefixedConn struct {
	net.Conn
	reader io.Reader
}

func (c *prefixedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }
