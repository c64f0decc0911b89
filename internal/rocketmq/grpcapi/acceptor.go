package grpcapi

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/internal/net/fdlimit"
	"github.com/sluicemq/sluice/internal/net/prelogin"
	"github.com/sluicemq/sluice/internal/net/rawsocket"
	"github.com/sluicemq/sluice/internal/net/throttle"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

const (
	tlsRecord    = 0x16 // the first byte of a TLS handshake
	http2Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
)

// An acceptor is a listener whose connections begin with HTTP/2's preface. It ends TLS where a client has chosen it.
type acceptor struct {
	socket   net.Listener
	o        *Options
	tls      *tls.Config
	ready    chan net.Conn
	used     wake.Signal // has a token once a connection is ready
	closed   chan struct{}
	shut     func()
	open     atomic.Int64
	warnings rate.Sometimes
}

func newAcceptor(socket net.Listener, o *Options) *acceptor {
	a := &acceptor{socket: socket, o: o, tls: o.TLS.Clone(), ready: make(chan net.Conn), used: wake.NewSignal(), closed: make(chan struct{})}
	a.shut, a.warnings.Interval = sync.OnceFunc(func() { close(a.closed) }), 10*time.Second
	if a.tls == nil {
		certificate := sync.OnceValues(selfSigned)
		a.tls = &tls.Config{
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate() }, MinVersion: tls.VersionTLS12,
		}
	}
	a.tls.NextProtos = []string{"h2"}
	return a
}

// selfSigned returns a certificate for the SDKs that use TLS by default. They verify none.
func selfSigned() (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "sluice"}, DNSNames: []string{"localhost"},
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

// run accepts connections until ctx ends, and then closes the socket.
func (a *acceptor) run(ctx context.Context) {
	sockets.Serve(ctx, a.socket, func(socket net.Conn) {
		conn, err := a.prepare(ctx, socket)
		if err == nil {
			a.used.Notify()
			select {
			case a.ready <- conn:
				return
			case <-ctx.Done():
			}
		} else if !errors.Is(err, errSilent) && ctx.Err() == nil {
			a.warnings.Do(func() { a.o.Logger.Warn("connection closed", "remote", socket.RemoteAddr(), "reason", err) })
		}
		_ = conn.Close()
	})
}

// errSilent is the end of a connection that has sent nothing, such as a probe of the port.
var errSilent = errors.New("no data")

// prepare waits for the start of HTTP/2. The caller must close the result, also after an error.
func (a *acceptor) prepare(ctx context.Context, socket net.Conn) (*clientConn, error) {
	open, login := a.open.Add(1), a.o.Budget.Logins().Enter(socket)
	release := sync.OnceFunc(func() {
		a.open.Add(-1)
		login.Leave()
	})
	conn := newClientConn(rawsocket.WrapConn(socket), socket, release)
	if open > remoting.DefaultMaxConns || !fdlimit.AdmitsClient(socket) {
		return conn, errors.New("as many connections as allowed are open")
	}
	serving := ctx
	ctx, cancel := context.WithTimeout(ctx, remoting.DefaultHandshakeTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()
	first, err := conn.in.Peek(1)
	if err != nil {
		return conn, errSilent
	}
	if login != nil {
		conn = newClientConn(login.AwaitSlot(serving, conn), socket, release)
	}
	switch {
	case first[0] == tlsRecord:
		encrypted := tls.Server(conn, a.tls)
		if err := encrypted.HandshakeContext(ctx); err != nil {
			return conn, fmt.Errorf("TLS handshake failed; the client may not trust the certificate: %w", err)
		}
		conn = newClientConn(encrypted, socket, release)
		conn.encrypted = true
	case a.o.TLSOnly:
		return conn, errors.New("plain text, but TLS is required here")
	}
	for n := range len(http2Preface) {
		start, err := conn.in.Peek(n + 1)
		if err != nil {
			return conn, fmt.Errorf("HTTP/2 has not begun; a client with TLS may not trust the certificate: %w", err)
		}
		if start[n] != http2Preface[n] {
			return conn, errors.New("not HTTP/2: this port is for RocketMQ 5's gRPC clients; remoting clients use the name server's")
		}
	}
	conn.login, conn.stopping = login, serving
	conn.tries = throttle.NewClient(serving, conn.remote.Addr())
	return conn, nil
}

// Accept implements net.Listener.
func (a *acceptor) Accept() (net.Conn, error) {
	select {
	case conn := <-a.ready:
		return conn, nil
	case <-a.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (a *acceptor) Close() error {
	a.shut()
	return nil
}

// Addr implements net.Listener.
func (a *acceptor) Addr() net.Addr { return a.socket.Addr() }

// A clientConn is a connection whose first bytes have been looked at.
type clientConn struct {
	net.Conn
	in            *bufio.Reader // larger reads bypass it
	socket        net.Conn      // beneath TLS
	remote, local netip.AddrPort
	encrypted     bool
	written       atomic.Int64
	release       func()
	login         *prelogin.Entry
	tries         *throttle.Client

	stopping context.Context // ends when the server stops; nil until HTTP/2 has begun
	calls    atomic.Int64
	end      atomic.Pointer[connEnd] // nil while it is open
}

// A connEnd says when a connection was closed.
type connEnd struct {
	at time.Time
	// isBreak is false at a stop of the server, and for a proxy such as nginx, which opens a connection for each call.
	isBreak bool
}

func newClientConn(conn, socket net.Conn, release func()) *clientConn {
	return &clientConn{
		Conn: conn, in: bufio.NewReaderSize(conn, len(http2Preface)), socket: socket, release: release,
		remote: sockets.AddrPort(socket.RemoteAddr()), local: sockets.AddrPort(socket.LocalAddr()),
	}
}

// Read changes to a large buffer once a client has filled package grpc's small one.
func (c *clientConn) Read(p []byte) (int, error) {
	n, err := c.in.Read(p)
	if n == readBuffer && c.in.Size() < readBuffer { // such a read has bypassed c.in, which is empty
		c.in = bufio.NewReaderSize(c.Conn, busyReadBuffer)
	}
	return n, err
}

func (c *clientConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.written.Add(int64(n))
	return n, err
}

func (c *clientConn) Close() error {
	c.release()
	c.end.CompareAndSwap(nil, &connEnd{time.Now(), c.calls.Load() > 1 && c.stopping.Err() == nil})
	return c.Conn.Close()
}

// RemoteAddr returns a connAddr.
func (c *clientConn) RemoteAddr() net.Addr { return connAddr{c.socket.RemoteAddr(), c} }

// A connAddr leads from the peer of a call to its connection.
type connAddr struct {
	net.Addr
	conn *clientConn
}
