// Package corehttp connects the handlers of package web to the brokers of a core.
//
//	                                       ┌─ pipe ─▶ this node's broker
//	client ─HTTP─▶ web.Door ─▶ Brokers ────┤
//	                                       └─ TCP ──▶ name servers and other brokers
//
// Requests to brokers are signed as the client's user, over connections that have the client's address, so each broker
// applies its own users and rules. Brokers keep idempotency keys and the offsets of groups, and an event's id has the rest
// of a reader's position. This package keeps only connections and routes, so any host can serve any request.
package corehttp

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

const (
	// MaxBody limits a request's body, in bytes, unless one message may be larger. It leaves space in one frame for the records of a full batch.
	MaxBody = 12 << 20

	// callTimeout bounds a request that waits neither for a disk nor for messages.
	callTimeout = 3 * time.Second
)

// An Engine is the broker of this node.
type Engine interface {
	// Dial returns a remoting connection that the broker takes for one from client.
	Dial(ctx context.Context, client netip.AddrPort) (net.Conn, error)
	// Is reports whether Dial reaches the master that has an address in routes.
	Is(address string) bool
}

// Options configure Brokers. Only Network may be nil.
type Options struct {
	Engine      Engine
	Cluster     string
	NameServers []string
	Network     sockets.Network   // dials other servers
	Signer      *signature.Signer // of a super user, for routes and to tell other brokers the address of a client
	Logger      *slog.Logger
}

// Brokers are all broker groups of a core. They implement web.Topics and ingest.Options.Store, and are safe for
// concurrent use.
type Brokers struct {
	o        Options
	routes   routeCache
	warnings rate.Sometimes

	alive   context.Context // of all remoting clients
	stop    context.CancelFunc
	running sync.WaitGroup // their Run methods

	mu       sync.Mutex
	sessions map[caller]*session
	failed   map[string]time.Time // by address: when a master last did not respond
}

// New returns Brokers that can be used during Run.
func New(o Options) *Brokers {
	b := &Brokers{o: o, warnings: rate.Sometimes{Interval: time.Minute}, sessions: map[caller]*session{}, failed: map[string]time.Time{}}
	b.alive, b.stop = context.WithCancel(context.Background())
	b.routes.client = remoting.NewClient(remoting.ClientOptions{Network: o.Network, Signer: o.Signer, SmallBuffers: true, Logger: o.Logger})
	b.routes.servers = &lookup.Servers{Addrs: o.NameServers, Timeout: time.Second, LastTimeout: callTimeout, Grace: 200 * time.Millisecond}
	return b
}

// Run calls serve, which must run until ctx ends, and then closes all connections. It may be called once.
func (b *Brokers) Run(ctx context.Context, serve func(context.Context) error) error {
	b.running.Go(func() { _ = b.routes.client.Run(b.alive) }) // it fails only for wrong options
	err := serve(ctx)
	b.mu.Lock()
	b.stop()
	b.mu.Unlock()
	b.running.Wait()
	return err
}
