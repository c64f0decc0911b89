// Package corehttp connects the handlers of package web to the brokers of a core.
//
//	                                       ┌─ pipe ─▶ this node's broker
//	client ─HTTP─▶ web.Door ─▶ Brokers ────┤
//	                                       └─ TCP ──▶ name servers and other brokers
//
// Brokers keep idempotency keys, deliveries and the offsets of groups, and an event's id has the rest of a reader's position.
// This package keeps only connections and routes, so any host can serve any request.
package corehttp

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/apps/session"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

// MaxBody limits a request's body, in bytes, unless one message may be larger. It leaves space in one frame for the records of a full batch.
const MaxBody = 12 << 20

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
	// Sessions are for web.Options.
	Sessions *session.Pool

	o         Options
	routes    routeCache
	readiness readiness
	warnings  rate.Sometimes
}

// New returns Brokers that can be used during Run.
func New(o Options) *Brokers {
	b := &Brokers{o: o, warnings: rate.Sometimes{Interval: time.Minute}}
	b.Sessions = session.NewPool(session.Options{Dial: b.dial, Route: b.routes.get, Logger: o.Logger})
	own := b.Sessions.NetworkOf(netip.MustParseAddrPort("127.0.0.1:0"))
	b.routes.client = remoting.NewClient(remoting.ClientOptions{Network: own, Signer: o.Signer, SmallBuffers: true, Logger: o.Logger})
	b.routes.servers = &lookup.Servers{Addrs: o.NameServers, Timeout: time.Second, LastTimeout: session.CallTimeout, Grace: 200 * time.Millisecond}
	return b
}

// dial implements session.Options.Dial.
func (b *Brokers) dial(ctx context.Context, client netip.AddrPort, address string) (net.Conn, error) {
	if b.o.Engine.Is(address) {
		return b.o.Engine.Dial(ctx, client)
	}
	conn, err := sockets.OrSystem(b.o.Network).Dial(ctx, address)
	if err != nil || client.Addr().IsLoopback() {
		return conn, err
	}
	return access.Declared(ctx, conn, client, b.o.Signer)
}

// Run calls serve, which must run until ctx ends, and then closes all connections. It may be called once.
func (b *Brokers) Run(ctx context.Context, serve func(context.Context) error) error {
	alive, stop := context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { _ = b.routes.client.Run(alive) }) // it fails only for wrong options
	return b.Sessions.Run(ctx, serve)
}
