package sidecar

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/apps/session"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// A localListener is the engine's listener for the sessions of the HTTP input, which need it also while the RocketMQ
// input is disabled.
type localListener struct {
	conns  chan net.Conn
	closed chan struct{}
	close  func()
}

func newLocalListener() *localListener {
	l := &localListener{conns: make(chan net.Conn), closed: make(chan struct{})}
	l.close = sync.OnceFunc(func() { close(l.closed) })
	return l
}

func (l *localListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *localListener) Close() error {
	l.close()
	return nil
}

func (*localListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }

// dial implements session.Options.Dial.
func (l *localListener) dial(ctx context.Context, client netip.AddrPort, _ string) (net.Conn, error) {
	ours, theirs := net.Pipe()
	select {
	case l.conns <- &localConn{ours, net.TCPAddrFromAddrPort(client), l.Addr()}:
		return theirs, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// A localConn is the engine's end of a session. The HTTP input has admitted its client, so the users and limits of the
// RocketMQ input do not apply. The access rules do.
type localConn struct {
	net.Conn
	remote, local net.Addr
}

func (c *localConn) RemoteAddr() net.Addr { return c.remote }
func (c *localConn) LocalAddr() net.Addr  { return c.local }

// Relayed exempts the connection from remoting.ServerOptions.TLSOnly.
func (*localConn) Relayed() {}

// InProcess says that the HTTP input has slowed down failed logins.
func (*localConn) InProcess() {}

// newSessions returns the sessions in which the HTTP input asks the engine, as that of a core asks its brokers.
func (s *Sidecar) newSessions(o *Options) *session.Pool {
	options := session.Options{Dial: s.listeners.local.dial, Logger: o.Logger}
	options.Route = func(_ context.Context, topic string, _ time.Duration) (*lookup.Route, error) {
		route := &lookup.Route{Topic: topic}
		if t, ok := s.engine.Topics().Get(topic); ok {
			route.Brokers = []*lookup.Broker{{Name: o.Name, Address: "127.0.0.1:0", Read: t.ReadQueueNums}}
		}
		return route, nil
	}
	if o.Access != nil { // the input may have checked another password, against a hash of its own
		options.Password = func(c ingest.Client) string { return o.Access.Passwords(c.User)[0] }
	}
	return session.NewPool(options)
}
