// Package session makes requests to brokers on behalf of HTTP clients: to all broker groups of a core, or to a sidecar's
// own engine. The requests are signed as the client's user, over connections that have the client's address, so each
// broker applies its own users and rules.
package session

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

const (
	// RouteAge is how long a route counts as current.
	RouteAge = time.Second

	linger          = 15 * time.Second // how long an unused session keeps its connections
	maxIdleSessions = 256              // while there are more sessions, none lingers
	// avoidFor is how long requests that have a choice avoid a master that has not responded.
	avoidFor = 10 * time.Second
)

// Options configure a Pool.
type Options struct {
	// Dial returns a connection that the server at an address takes for one from client.
	Dial func(ctx context.Context, client netip.AddrPort, address string) (net.Conn, error)
	// Route returns a topic's route, with the broker groups that are away. It is not older than maxAge unless no name
	// server responds. A topic that does not exist has a route without brokers. The caller must not change the route.
	Route func(ctx context.Context, topic string, maxAge time.Duration) (*lookup.Route, error)
	// Password, if not nil, returns the password that signs for a client, in place of the client's own.
	Password func(ingest.Client) string
	Logger   *slog.Logger
}

// A Pool has the sessions of one HTTP listener. It can be used during Run, and is safe for concurrent use.
type Pool struct {
	Options

	alive   context.Context // of all sessions
	stop    context.CancelFunc
	running sync.WaitGroup // their goroutines

	mu     sync.Mutex
	shared map[key]*Session
	failed map[string]time.Time // by address: when a master last did not respond
}

// A key is all that brokers can know of a client.
type key struct {
	user, password string
	host           netip.Addr
	member         Member
}

// NewPool returns a pool without sessions.
func NewPool(o Options) *Pool {
	p := &Pool{Options: o, shared: map[key]*Session{}, failed: map[string]time.Time{}}
	p.alive, p.stop = context.WithCancel(context.Background())
	return p
}

// Run calls serve, which must run until ctx ends, and then closes all sessions. It may be called once.
func (p *Pool) Run(ctx context.Context, serve func(context.Context) error) error {
	err := serve(ctx)
	p.mu.Lock()
	p.stop()
	p.mu.Unlock()
	p.running.Wait()
	return err
}

// Open returns a session for one request, which must close it. handlers serve the brokers' requests, and may be nil.
func (p *Pool) Open(c ingest.Client, handlers remoting.Table) *Session {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.openLocked(c, handlers)
}

func (p *Pool) openLocked(c ingest.Client, handlers remoting.Table) *Session {
	if p.Password != nil {
		c.Password = p.Password(c)
	}
	s := &Session{Pool: p, client: remoting.NewClient(remoting.ClientOptions{
		Network: p.NetworkOf(c.Addr), Table: handlers, SmallBuffers: true, Logger: p.Logger,
		Signer: signature.NewSigner(signature.Credentials{AccessKey: c.User, SecretKey: cmp.Or(c.Password, rand.Text())}),
	})}
	s.ctx, s.Close = context.WithCancel(p.alive)
	s.goLocked(func(ctx context.Context) { _ = s.client.Run(ctx) }) // it fails only for wrong options
	return s
}

// Share returns the session for a client's short requests, and the function that ends its use.
func (p *Pool) Share(c ingest.Client) (_ *Session, release func()) { return p.Join(c, Member{}) }

// Join is Share for a member of a consumer group. Brokers list the member while its session lasts.
func (p *Pool) Join(c ingest.Client, m Member) (_ *Session, release func()) {
	k := key{c.User, c.Password, c.Addr.Addr(), m}
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.shared[k]
	if s == nil {
		s = p.openLocked(c, nil)
		p.shared[k] = s
		if m.Group != "" {
			s.goLocked(func(ctx context.Context) { s.announce(ctx, c, m) })
		}
	}
	s.requests++
	if s.linger != nil {
		s.linger.Stop()
	}
	return s, func() { p.release(k, s) }
}

func (p *Pool) release(k key, s *Session) {
	closeIfUnusedLocked := func() {
		if s.requests == 0 && p.shared[k] == s {
			delete(p.shared, k)
			s.Close()
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s.requests--
	if len(p.shared) > maxIdleSessions || k.member.Streams {
		closeIfUnusedLocked()
	} else if s.requests == 0 {
		s.linger = time.AfterFunc(linger, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			closeIfUnusedLocked()
		})
	}
}

// Avoid notes that a master has failed.
func (p *Pool) Avoid(master *lookup.Broker) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.failed, func(_ string, at time.Time) bool { return time.Since(at) >= avoidFor })
	p.failed[master.Address] = time.Now()
}

// Responsive reports whether a broker group has a master that has not failed lately.
func (p *Pool) Responsive(master *lookup.Broker) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return master.Address != "" && time.Since(p.failed[master.Address]) >= avoidFor
}

// PreferResponsive returns the responsive ones of some broker groups, or else those with a master, or else all.
func (p *Pool) PreferResponsive(all []*lookup.Broker) []*lookup.Broker {
	for _, unwanted := range []func(*lookup.Broker) bool{
		func(g *lookup.Broker) bool { return !p.Responsive(g) }, func(g *lookup.Broker) bool { return g.Address == "" },
	} {
		if some := slices.DeleteFunc(slices.Clone(all), unwanted); len(some) > 0 {
			return some
		}
	}
	return all
}
