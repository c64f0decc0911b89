// Package namesrv is the role that tells clients which brokers serve which
// topic. Brokers register with every name server and name servers do not know
// each other, so routes come back with the brokers' next registrations. Only
// settings and the last known queues of each broker group are saved.
package namesrv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool/segment"
)

// Defaults of Options, after Apache's name server.
const (
	DefaultListen        = "127.0.0.1:9876"
	DefaultScanInterval  = 5 * time.Second
	DefaultBrokerTimeout = 120 * time.Second
)

// Options configure a NameServer. Zero values mean the defaults.
type Options struct {
	Listen string // host:port, DefaultListen; port 0 takes a free one
	// KVPath is the JSON file of the key-value settings; empty keeps them in
	// memory only. The last known queues are saved beside it, in routes.json.
	KVPath string
	// SettingsPath is the file of what operators have changed by request; empty keeps
	// that in memory only.
	SettingsPath string
	// ScanInterval is how often silent brokers are looked for.
	ScanInterval time.Duration
	// BrokerTimeout is the silence after which a broker is taken out, unless it
	// asked for another.
	BrokerTimeout time.Duration
	// MaxBrokers and MaxTopics bound the route table, see RouteOptions.
	MaxBrokers, MaxTopics int
	// WaitForBrokers lets route queries fail with a clear code for this long
	// after the start, until brokers have had time to register: a client that
	// is told "no such topic" might create it elsewhere. 0 does not wait.
	WaitForBrokers time.Duration
	// OrderMessages adds the order configuration of a topic to its route.
	OrderMessages bool
	// Access decides who may do what, and may be shared with other roles. Nil serves everybody
	// and keeps no users.
	Access *access.Control
	Server remoting.ServerOptions // but Listen, Guard, OnClose and Logger
	FS     segment.FS             // of the settings file; nil: the operating system's
	Logger *slog.Logger           // nil: no log
}

func (o *Options) setDefaults() {
	if o.Listen == "" {
		o.Listen = DefaultListen
	}
	if o.ScanInterval <= 0 {
		o.ScanInterval = DefaultScanInterval
	}
	if o.FS == nil {
		o.FS = segment.OS()
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
}

// A NameServer answers brokers and clients on one port. See New.
type NameServer struct {
	o      Options
	live   live
	routes *RouteTable
	saver  *state.Saver // of routes; nil without a file
	server *remoting.Server
	opened time.Time
}

// New loads the settings and binds the port, so that Addr is known; it serves
// nobody before Run.
func New(o Options) (*NameServer, error) {
	o.setDefaults()
	kv, err := openKV(o.FS, o.KVPath, o.Logger)
	if err != nil {
		return nil, err
	}
	n := &NameServer{opened: time.Now(), o: o, routes: NewRouteTable(RouteOptions{
		BrokerTimeout: o.BrokerTimeout, MaxBrokers: o.MaxBrokers, MaxTopics: o.MaxTopics,
	})}
	if err := n.live.resume(&o); err != nil {
		return nil, err
	}
	if o.KVPath != "" {
		if n.saver, err = openRoutesFile(n.routes, &o); err != nil {
			return nil, err
		}
	}
	h := &handlers{
		routes: n.routes, kv: kv, kvPath: o.KVPath, log: o.Logger, live: &n.live,
		started: n.opened, wait: o.WaitForBrokers, complaints: rate.NewLimiter(1, 20), seed: maphash.MakeSeed(),
	}
	so := o.Server
	so.Listen, so.OnClose, so.Logger = o.Listen, n.connClosed, o.Logger
	so.MaxConns = cmp.Or(so.MaxConns, max(remoting.DefaultMaxConns, so.Budget.Conns()))
	table := h.table()
	if o.Access != nil {
		so.Guard = o.Access.Guard(nil)
		maps.Copy(table, accessRoutes(o.Access))
	}
	if n.server, err = remoting.NewServer(so, table); err != nil {
		return nil, fmt.Errorf("name server on %s: %w", o.Listen, err)
	}
	return n, nil
}

// Size returns the numbers of registered broker addresses, of topics with a route, and of open connections.
func (n *NameServer) Size() (brokers, topics, connections int) {
	connections = n.server.Conns()
	n.routes.mu.RLock()
	defer n.routes.mu.RUnlock()
	return len(n.routes.live), len(n.routes.topics), connections
}

// SystemTopicCount returns how many of the topics in Size the brokers have made for themselves.
func (n *NameServer) SystemTopicCount() (count int) {
	clusters := n.routes.Clusters()
	n.routes.mu.RLock()
	defer n.routes.mu.RUnlock()
	for name := range n.routes.topics {
		if !lookup.IsUserTopic(name, clusters) {
			count++
		}
	}
	return count
}

// Addr is the address that the name server listens on.
func (n *NameServer) Addr() netip.AddrPort { return n.server.Addr() }

// Adopt is remoting.Server.Adopt.
func (n *NameServer) Adopt(ctx context.Context, conn net.Conn, loggedIn bool) error {
	return n.server.Adopt(ctx, conn, loggedIn)
}

// Run serves until ctx ends or the listener breaks. When it returns, all its
// goroutines have ended. It may be called once.
func (n *NameServer) Run(ctx context.Context) error {
	n.o.Logger.Info("name server listens", "addr", n.Addr())
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return n.server.Run(ctx) })
	g.Go(func() error { return expireSilent(ctx, n.routes, n.live.scanInterval, n.o.Logger) })
	if n.saver != nil {
		g.Go(func() error { n.saver.Loop(ctx); return nil })
		defer func() { _ = n.saver.Flush() }() // after the last request; it logs a failure
	}
	if err := g.Wait(); err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("name server on %v: %w", n.Addr(), err)
	}
	return nil
}

// connClosed takes out the brokers of a connection at once: their clients
// should not wait for the time-out.
func (n *NameServer) connClosed(c *remoting.Conn) {
	for _, l := range n.routes.ConnClosed(c) {
		n.o.Logger.Info("broker unregistered, its connection closed",
			"cluster", l.Cluster, "broker", l.Name, "id", l.ID, "addr", l.Addr)
	}
}
