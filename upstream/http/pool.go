package http

import (
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/net/link"
)

const (
	maxConns = 2 * maxWidth
	// maxIdle is below the minute after which many proxies and NAT routers drop a connection.
	maxIdle = 50 * time.Second
)

// A pool has the connections to one server. It takes the place of http.Transport, which sends a request with an
// idempotency key again by itself, and can miss a rejection that arrives before the whole body is written.
type pool struct {
	link    *link.Link
	address string
	tls     *tls.Config // nil for plain HTTP
	timeout time.Duration
	inUse   chan struct{} // a semaphore

	mu   sync.Mutex
	open map[*conn]struct{} // nil once the pool is closed
	// idle has the last used connection at its end. A closed one stays for its Meter, which remembers stalls.
	idle []*conn
}

func newPool(l *link.Link, address string, config *tls.Config, timeout time.Duration) *pool {
	return &pool{link: l, address: address, tls: config, timeout: timeout, inUse: make(chan struct{}, maxConns), open: map[*conn]struct{}{}}
}

// get returns a connection for one request. put must follow unless there is an error.
func (p *pool) get(ctx context.Context) (*conn, error) {
	select {
	case p.inUse <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	c, meter := p.takeIdle()
	if c != nil {
		return c, nil
	}
	c, err := p.dial(ctx, meter)
	if err != nil {
		<-p.inUse
	}
	return c, err
}

// takeIdle returns a usable connection, or else the Meter for a new one.
func (p *pool) takeIdle() (c *conn, meter *link.Meter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.idle) > 0 {
		last := len(p.idle) - 1
		c = p.idle[last]
		p.idle = slices.Delete(p.idle, last, last+1)
		if c.expiry.Stop() && c.usable() {
			return c, nil
		}
		if meter == nil {
			meter = c.meter
		}
		c.close()
		delete(p.open, c)
	}
	if meter == nil {
		meter = link.NewMeter(p.timeout)
	}
	return nil, meter
}

func (p *pool) dial(ctx context.Context, meter *link.Meter) (*conn, error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	socket, err := p.link.Connect(ctx, p.address, p.tls, meter)
	if err != nil {
		return nil, fmt.Errorf("cannot connect to %s: %w", p.address, err)
	}
	c := newConn(socket, meter)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open == nil {
		c.close()
		return nil, net.ErrClosed
	}
	p.open[c] = struct{}{}
	return c, nil
}

// put takes a connection back, which may be closed.
func (p *pool) put(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.expiry, p.idle = time.AfterFunc(maxIdle, c.close), append(p.idle, c)
	<-p.inUse
}

// check connects without sending a request.
func (p *pool) check(ctx context.Context) error {
	began := time.Now()
	c, err := p.get(ctx)
	if err != nil {
		return err
	}
	defer p.put(c)
	if p.tls == nil {
		return nil
	}
	select { // with TLS 1.3, a server rejects a client certificate one round trip after the handshake
	case <-c.readable:
		if link.IsCertificateError(c.readErr) {
			return p.explain(c.readErr)
		}
	case <-time.After(time.Since(began) + 100*time.Millisecond):
	case <-ctx.Done():
	}
	return nil
}

// explain returns the error of a connection that has failed, and tells the Link of a rejected certificate.
func (p *pool) explain(cause error) error {
	err := fmt.Errorf("no response from %s: %w", p.address, cause)
	if link.IsCertificateError(cause) {
		p.link.Revoked(p.address, err)
	}
	return err
}

// disconnect closes all connections.
func (p *pool) disconnect() { p.closeAll(false) }

// close is disconnect, and allows no new connection.
func (p *pool) close() { p.closeAll(true) }

func (p *pool) closeAll(final bool) {
	p.mu.Lock()
	conns := slices.Collect(maps.Keys(p.open))
	if final {
		p.open = nil
	}
	p.mu.Unlock()
	for _, c := range conns {
		c.close()
	}
}
