package broker

import (
	"context"
	"fmt"
	"hash/maphash"
	"net"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/assignment"
	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/broker/filter"
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/internal/admin"
	"github.com/sluicemq/sluice/broker/internal/consume"
	"github.com/sluicemq/sluice/broker/internal/counters"
	"github.com/sluicemq/sluice/broker/internal/live"
	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/pop"
	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/broker/stats"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/observe/brokerstats"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// Files of the tables, in the directory config.
const (
	topicsFile       = "topics.json"
	groupsFile       = "subscriptionGroup.json"
	modesFile        = "messageRequestMode.json"
	locksFile        = "queueLocks.json"
	settingsFile     = "settings.json"
	slaveOffsetsFile = "slaveOffsets.json"
)

// minBrokerConns is the limit on connections unless the memory allows more. An edge has one connection for messages,
// and one for heartbeats and reports.
const minBrokerConns = 2 * remoting.DefaultMaxConns

func (o *Options) tablePath(file string) string { return filepath.Join(o.Dir, "config", file) }

// offsetsFiles returns the file of the consumer offsets, and the one for the other value of LightQueues.
func (o *Options) offsetsFiles() (file, other string) {
	if o.LightQueues {
		return "lmqConsumerOffset.json", "consumerOffset.json"
	}
	return "consumerOffset.json", "lmqConsumerOffset.json"
}

// core is what a Broker and a Standby have in common: everything that consumers and queries need.
type core struct {
	spool       *spool.Spool
	topics      *topics.Table
	groups      *groups.Table
	offsets     *offsets.Table
	clients     *clients.Table
	modes       *assignment.Table
	stats       *stats.Table
	access      *access.Control
	expressions *filter.Filters
	light       *lightQueues     // nil: there are none
	visible     *visibleFilter   // nil: no record is hidden
	server      *remoting.Server // nil without a listener

	registrar    *routing.Registrar
	routes       *routing.Routes
	rates        *counters.Rates
	counters     *Counters
	traffic      *brokerstats.TrafficTable
	missed       *missed.Table         // nil in a Standby
	routeWatcher *consume.RouteWatcher // likewise
	pops         *pop.Service          // likewise
	live         live.Settings
	now          *func() time.Time // to Options.Now; a pointer keeps a Broker and a Standby comparable
	address      netip.AddrPort
	route        string // the address that clients are told
}

// init creates the parts that have no files, and the directory for the others.
func (c *core) init(o *Options, sp *spool.Spool) error {
	c.spool, c.counters, c.registrar, c.now = sp, &Counters{}, newRegistrar(o), new(o.Now)
	c.routes = routing.NewRoutes(c.registrar)
	c.rates = counters.NewRates(&c.counters.set, o.Now)
	c.traffic = new(brokerstats.TrafficTable)
	c.stats = stats.New(stats.Options{Cluster: o.Cluster, Stored: c.counters.set.StoredTotals, Pulled: c.counters.set.PulledTotals, Logger: o.Logger})
	if o.LightQueues {
		c.light = &lightQueues{spool: sp, max: maxLightQueues}
	}
	if err := o.FS.MkdirAll(o.tablePath("")); err != nil {
		return fmt.Errorf("make the directory of the tables: %w", err)
	}
	return nil
}

func newRegistrar(o *Options) *routing.Registrar {
	options := routing.Options{
		NameServers: o.NameServers, Cluster: o.Cluster, Broker: o.Name, BrokerID: o.ID, Interval: o.registerInterval,
		Network: o.Network, Signer: o.Signer, Logger: o.Logger,
	}
	if o.Replication != nil {
		options.HAAddress, options.Term = o.Replication.Address, o.Replication.StateVersion
	}
	return routing.NewRegistrar(options)
}

func (c *core) topicOptions(o *Options) topics.Options {
	options := topics.Options{
		AutoCreate: o.AutoCreateTopics, DefaultQueues: o.DefaultQueues, Cluster: o.Cluster, Broker: o.Name, Parts: partTopics(o),
		Stored:   func() map[string]int32 { return storedTopics(c.spool) },
		Stale:    func(loaded *topics.View) bool { return tableIsStale(c.spool, loaded, o.Logger) },
		OnChange: c.registrar.Notify, Suspended: o.suspension(c.spool), Logger: o.Logger, Now: o.Now,
	}
	if c.light != nil {
		options.Light = c.light.known
	}
	return options
}

func (c *core) offsetOptions(o *Options) offsets.Options {
	return offsets.Options{
		Light: o.LightQueues, Logger: o.Logger, Now: o.Now,
		Exists: func(topic string) bool { _, ok := c.topics.Get(topic); return ok },
	}
}

func (c *core) modeOptions(o *Options) assignment.Options {
	return assignment.Options{Topics: c.topics, Groups: c.groups, Members: c.clients.Members, Queues: c.routes.ReadQueues, Logger: o.Logger, Now: o.Now}
}

func (c *core) newClients(o *Options) *clients.Table {
	return clients.New(clients.Options{Logger: o.Logger, NotifyEnabled: func(group string) bool {
		g, ok := c.groups.Get(group)
		return c.live.NotifyConsumers.Load() && (!ok || g.NotifyConsumerIDsChangedEnable)
	}})
}

func (c *core) consumeOptions(o *Options) consume.Options {
	options := consume.Options{
		Spool: c.spool, Topics: c.topics, Groups: c.groups, Offsets: c.offsets, Clients: c.clients, Filters: c.expressions, Access: c.access,
		Stats: c.stats, Counters: &c.counters.set, Live: &c.live, Routes: c.routes, Missed: c.missed, Watcher: c.routeWatcher,
		Visible: c.visibleTo, SlaveReads: o.SlaveReads, MaxLongPolls: o.maxHeldPulls, Logger: o.Logger, Now: o.Now,
	}
	if o.Gate != nil {
		options.RetainedFrom = o.Gate.RetainedFrom
	}
	return options
}

func (c *core) adminOptions(o *Options) admin.Options {
	return admin.Options{
		Broker: o.Name, Store: c.Queries(), Modes: c.modes, Access: c.access, Live: &c.live, Registrar: c.registrar, Missed: c.missed,
		Address: c.advertised, UpdateTopics: o.UpdateTopics, Logger: o.Logger, Now: o.Now,
	}
}

// Queries returns the read-only operations that request handlers and the console share.
func (c *core) Queries() *query.Store {
	return &query.Store{Spool: c.spool, Topics: c.topics, Groups: c.groups, Offsets: c.offsets, Clients: c.clients, Stats: c.stats, Pops: c.pops, Missed: c.missed}
}

// sharedParts makes the parts that are the same in a Broker and a Standby.
func (c *core) sharedParts(o *Options, settings settingValues) *parts {
	return &parts{
		modes:   c.modes,
		routes:  c.routes,
		access:  c.access,
		clock:   c.spool.Clock(),
		members: &membership{clients: c.clients, groups: c.groups, topics: c.topics, filters: c.expressions, missed: c.missed, seed: maphash.MakeSeed()},
		info:    &informant{options: *o, spool: c.spool, counters: &c.counters.set, rates: c.rates, booted: time.Now(), settings: settings, clients: c.clients},
	}
}

// open binds the door, where there is one.
func (c *core) open(o *Options, table remoting.Table) (err error) {
	c.address = netip.MustParseAddrPort("127.0.0.1:0")
	c.route = c.address.String()
	if o.Listen == "" && len(o.Listeners) == 0 {
		return nil
	}
	onDenied := o.OnDenied
	denied := func() {
		c.counters.set.Denied.Add(1)
		if onDenied != nil {
			onDenied()
		}
	}
	vip, maxConns := vipChannel(o), max(minBrokerConns, o.Budget.Conns())
	if o.ForwardDelayed { // a sidecar
		maxConns = remoting.DefaultMaxConns
	}
	c.server, err = remoting.NewServer(remoting.ServerOptions{
		Listen: o.Listen, Listeners: append(vip, o.Listeners...), TLS: o.TLS, TLSOnly: o.TLSOnly, OtherHosts: o.OtherHosts,
		Guard: c.access.Guard(denied), SecondGuard: o.Guard,
		Network: o.Network, Budget: o.Budget, Farewell: o.Farewell, MaxConns: maxConns, Logger: o.Logger,
		OnRejected: newDropReporter(o, c.topics).rejected,
		OnFull:     o.OnFull,
		OnClose:    func(conn *remoting.Conn) { c.clients.ConnClosed(conn) },
	}, table)
	if err != nil {
		for _, l := range vip {
			_ = l.Close()
		}
		return fmt.Errorf("open the broker's listener: %w", err)
	}
	c.address, err = advertised(o, c.server.Addr())
	c.route = routeAddress(o.Advertise, c.address)
	return err
}

func (c *core) serve(ctx context.Context) error {
	if c.server == nil {
		<-ctx.Done()
		return nil
	}
	return c.server.Run(ctx)
}

// Pipe is remoting.Server.Pipe. It fails if the engine has no listener.
func (c *core) Pipe(ctx context.Context, client netip.AddrPort) (net.Conn, error) {
	if c.server == nil {
		return nil, remoting.ErrClosed
	}
	return c.server.Pipe(ctx, client)
}

// Adopt is remoting.Server.Adopt. It fails if the engine has no listener.
func (c *core) Adopt(ctx context.Context, conn net.Conn, loggedIn bool) error {
	if c.server == nil {
		return remoting.ErrClosed
	}
	return c.server.Adopt(ctx, conn, loggedIn)
}

// closeServer releases the port of a server that will not be run.
func (c *core) closeServer() {
	if c.server != nil {
		ended, cancel := context.WithCancel(context.Background())
		cancel()
		_ = c.server.Run(ended)
	}
}

func (c *core) listenAddr() netip.AddrPort {
	if c.server == nil {
		return netip.AddrPort{}
	}
	return c.server.Addr()
}

func (c *core) advertised() string { return c.route }
