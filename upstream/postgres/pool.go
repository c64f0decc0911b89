package postgres

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/postgres/pgtarget"
)

// maxConnections bounds the transactions in progress. Each connection is a process at the server, which has one more
// while a login ends an abandoned one. Large messages leave one for the others.
const maxConnections = forward.MaxLarge + 1

var errStopped = errors.New("the sender has stopped")

// A pool lends each of its connections to one transaction at a time.
type pool struct {
	url      pgtarget.URL
	config   *pgconn.Config
	link     *link.Link
	log      *slog.Logger
	timeout  time.Duration
	password atomic.Pointer[string]
	places   chan struct{}
	conns    [maxConnections]conn
	marks    sessionMarks
	server   atomic.Pointer[server] // of the last login; nil before the first

	loggingIn longlock.Attempt

	mu      sync.Mutex
	stopped bool
}

// A conn is a place in the pool.
type conn struct {
	place int32
	meter *link.Meter

	// Only for the borrower; valid while the meter is connected.
	session *pgconn.PgConn
	address string
	begin   []command // follow the start of each transaction

	// Guarded by pool.mu.
	socket net.Conn
	lent   bool
}

// newPool returns a pool for the upstream that owner names.
func newPool(url pgtarget.URL, o *Options, owner func() string) (*pool, error) {
	config, err := loginConfig(&url, o.TLS)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, host := range url.Hosts {
		names = append(names, host.Name)
	}
	p := &pool{
		url: url, config: config, link: link.Wrap(o.Network, names), log: o.Logger, timeout: o.Timeout,
		places: make(chan struct{}, maxConnections), marks: newSessionMarks(owner),
	}
	for i := range int32(maxConnections) {
		p.conns[i].place, p.conns[i].meter = i, link.NewMeter(o.Timeout)
	}
	p.usePassword(o.Password)
	return p, nil
}

// usePassword sets the password of later logins. An empty one stands for that of the URL.
func (p *pool) usePassword(password string) { p.password.Store(new(cmp.Or(password, p.url.Password))) }

// borrow returns a connection that is logged in. It takes the first free place, so that light traffic needs only one.
func (p *pool) borrow(ctx context.Context) (*conn, error) {
	select {
	case p.places <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	p.mu.Lock()
	c := &p.conns[0]
	for i := 1; c.lent; i++ {
		c = &p.conns[i]
	}
	c.lent = true
	p.mu.Unlock()
	if !c.meter.Connected() {
		if err := p.loggingIn.Do(ctx, func() error { return p.logIn(ctx, c) }); err != nil {
			p.giveBack(c)
			return nil, err
		}
	}
	return c, nil
}

func (p *pool) giveBack(c *conn) {
	p.mu.Lock()
	c.lent = false
	p.mu.Unlock()
	<-p.places
}

// adopt makes a new socket that of a borrowed place, or closes it if the pool has stopped.
func (p *pool) adopt(c *conn, socket net.Conn) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.socket = socket; p.stopped {
		c.closeLocked()
		return errStopped
	}
	return nil
}

func (c *conn) closeLocked() {
	if c.socket != nil {
		_ = c.socket.Close()
		c.socket = nil
	}
}

// disconnect closes the connection of a borrowed place.
func (p *pool) disconnect(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.closeLocked()
}

// closeIdle closes the free connections, except those in the first keep places.
func (p *pool) closeIdle(keep int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := keep; i < len(p.conns); i++ {
		if !p.conns[i].lent {
			p.conns[i].closeLocked()
		}
	}
}

// closeAll closes all connections, which fails their transactions.
func (p *pool) closeAll() { p.closeOthers(nil) }

func (p *pool) closeOthers(kept *conn) {
	for i := range p.conns {
		if c := &p.conns[i]; c != kept {
			p.disconnect(c)
		}
	}
}

// setStopped(true) closes all connections. None is opened until setStopped(false).
func (p *pool) setStopped(stopped bool) {
	p.mu.Lock()
	p.stopped = stopped
	p.mu.Unlock()
	if stopped {
		p.closeAll()
	}
}
