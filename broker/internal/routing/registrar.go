package routing

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

const (
	// The pause after a failed registration doubles from firstRegisterRetry to registerRetry.
	firstRegisterRetry = 50 * time.Millisecond
	registerRetry      = 2 * time.Second
	registerTimeout    = 6 * time.Second
	// unregisterTimeout is how long a silent name server can delay a stop, and so a hand-over.
	unregisterTimeout = 200 * time.Millisecond
	// BatchInterval is how long changes gather behind one that has been told.
	BatchInterval = 20 * time.Millisecond
	// plainTopics is how many are told as JSON. More might not fit a frame: they
	// go compressed, at the price of flags that name servers do not hand on.
	plainTopics = 10_000
	// masterPoll is how often a slave without a master asks the name servers for one.
	masterPoll = time.Second
)

var (
	namesrvUnreachable = health.Kind{Code: "namesrv-unreachable", Severity: health.Degraded,
		Fix: "Start the name server, or correct broker.namesrv."}
	namesrvRejects = health.Kind{Code: "namesrv-rejects", Severity: health.Degraded,
		Fix: "Give access.admin the password that the name server has for that user. A restart does not help."}
)

// registrar tells every name server what this broker serves: all of it at start and
// every 30 seconds, and at once the topics that are new or changed. A name server
// that is unreachable is tried again sooner and on its own, so that one dead server
// delays nobody.
type Registrar struct {
	servers  []string
	interval time.Duration // between complete registrations
	header   protocol.RegisterBrokerRequest
	topics   *topics.Table
	client   *remoting.Client
	log      *slog.Logger
	term     int64  // Options.Term
	slave    *Slave // nil for a master

	mu       sync.Mutex
	changed  chan struct{}    // closed and replaced when topics change
	outcomes map[string]error // of the last registration with each server; no entry before the first
	// attempted has the topics' version at the start of the last registration with each server.
	attempted map[string]protocol.DataVersion
	recorded  chan struct{} // closed and replaced when a registration ends

	encoding   sync.Mutex
	permission int32  // what clients may do here at most
	pinned     *offer // replaces the current one while permit saves the topics
	complete   notice // the last one, for the next server and the next time
	of         offer  // what it tells of
}

// An offer is what clients can have of this broker: its topics, each with no more than the
// broker's own permission.
type offer struct {
	topics     *topics.View
	permission int32
}

// offer returns what there is now.
func (r *Registrar) offer() offer {
	r.encoding.Lock()
	defer r.encoding.Unlock()
	if r.pinned != nil {
		return *r.pinned
	}
	return offer{r.topics.View(), r.permission}
}

// ChangePermission bounds what clients may do here, by what name servers tell them. A name server
// takes topics that it knows anew only with another version.
func (r *Registrar) ChangePermission(permission int32) error {
	// The save may wait for a slave. Registrations go on meanwhile, but not with the new version and the old permission.
	before := r.offer()
	r.encoding.Lock()
	r.pinned = &before
	r.encoding.Unlock()
	err := r.topics.Renew()
	if err != nil {
		permission = before.permission
	}
	r.SetPermission(permission)
	return err
}

func (r *Registrar) SetPermission(permission int32) {
	r.encoding.Lock()
	r.permission, r.pinned = permission, nil
	r.encoding.Unlock()
	r.Notify()
}

// A notice is one registration as it is sent.
type notice struct {
	header protocol.RegisterBrokerRequest
	body   []byte
}

// Options configure a Registrar.
type Options struct {
	NameServers []string // none for a standalone broker
	Cluster     string
	Broker      string
	BrokerID    int64
	Interval    time.Duration // between complete registrations

	HAAddress string // of the replication port; the broker's address if empty
	Term      int64  // the number of promotions; name servers prefer the master with the higher one

	Network sockets.Network
	Signer  *signature.Signer // nil: requests are not signed
	Logger  *slog.Logger
}

// NewRegistrar returns the Registrar of a master. Call SetTopics, SetPermission and SetAddress before Run.
func NewRegistrar(o Options) *Registrar {
	r := &Registrar{
		servers: o.NameServers, interval: o.Interval, term: o.Term, log: o.Logger, changed: make(chan struct{}), outcomes: map[string]error{},
		attempted: map[string]protocol.DataVersion{}, recorded: make(chan struct{}),
		header: protocol.RegisterBrokerRequest{BrokerName: o.Broker, ClusterName: o.Cluster, BrokerID: o.BrokerID, HAServerAddr: o.HAAddress},
	}
	r.client = remoting.NewClient(remoting.ClientOptions{
		Network: o.Network, Signer: o.Signer, Logger: o.Logger,
		OnClose: func(*remoting.Conn) { r.Notify() }, // see listing.conn
	})
	return r
}

// SetTopics sets the table whose topics are registered. The table must call Notify when it changes.
func (r *Registrar) SetTopics(table *topics.Table) { r.topics = table }

// Term returns Options.Term.
func (r *Registrar) Term() int64 { return r.term }

// Slave configures the registration of a read-only broker. The functions may be nil, and are called concurrently.
type Slave struct {
	// RegisterAsMaster registers the broker with id 0, the only one whose HAAddress name servers pass on.
	RegisterAsMaster bool
	// OnMaster receives the master's addresses from each response of a name server that has them.
	OnMaster func(brokerAddr, haAddr string)
	// LacksMaster reports whether the slave is not connected to a master. It then polls the name servers for one.
	LacksMaster func() bool
}

// AsSlave makes the registrar report the master's addresses. Name servers take a slave's topics when
// they know no master, but only if its registration has the field enableActingMaster.
func (r *Registrar) AsSlave(slave Slave) {
	r.slave, r.header.EnableActingMaster = &slave, protocol.Some(false)
	if slave.RegisterAsMaster {
		r.header.BrokerID = 0
	}
}

// seeksMaster reports whether this is a slave that is not connected to a master.
func (r *Registrar) seeksMaster() bool {
	return r.slave != nil && r.slave.OnMaster != nil && r.slave.LacksMaster != nil && r.slave.LacksMaster()
}

// reportMaster passes on the master that a name server's response names.
func (r *Registrar) reportMaster(response *protocol.Command) {
	var h protocol.RegisterBrokerResponse
	if r.slave != nil && r.slave.OnMaster != nil && response.DecodeHeader(&h) == nil && h.HAServerAddr != "" {
		r.slave.OnMaster(h.MasterAddr, h.HAServerAddr)
	}
}

// version returns the data version to register for a view.
func (r *Registrar) version(view *topics.View) protocol.DataVersion {
	version := view.Version()
	version.StateVersion += r.term // a table that comes from Apache's controller mode has a state version already
	return version
}

// SetAddress sets the address that name servers are told.
func (r *Registrar) SetAddress(address string) {
	r.header.BrokerAddr, r.header.HAServerAddr = address, cmp.Or(r.header.HAServerAddr, address)
}

// Run keeps the broker registered everywhere until ctx ends, and then takes the
// registrations back.
func (r *Registrar) Run(ctx context.Context) error {
	connections, hangUp := context.WithCancel(context.WithoutCancel(ctx))
	var client errgroup.Group
	client.Go(func() error { return r.client.Run(connections) })
	var servers errgroup.Group
	for _, server := range r.servers {
		servers.Go(func() error { return r.keep(ctx, server) })
	}
	<-ctx.Done()
	err := servers.Wait()
	r.client.CloseConns() // a silent server would not take what is still queued
	hangUp()
	return errors.Join(err, client.Wait())
}

// Notify makes every name server hear of the change now.
func (r *Registrar) Notify() {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.changed)
	r.changed = make(chan struct{})
}

func (r *Registrar) change() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed
}

func (r *Registrar) record(server string, version protocol.DataVersion, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.outcomes[server], r.attempted[server] = err, version
	close(r.recorded)
	r.recorded = make(chan struct{})
}

// NextAttempt returns a channel that is closed when the next registration ends.
func (r *Registrar) NextAttempt() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.recorded
}

// registeredAt reports whether a server has accepted the last registration.
func (r *Registrar) registeredAt(server string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	err, tried := r.outcomes[server]
	return tried && err == nil
}

// Await waits up to a second until the name servers have the current topics. It skips those that fail.
func (r *Registrar) Await(ctx context.Context) { r.awaitServers(ctx, true) }

// awaitServers is await for all name servers, or for the first one.
func (r *Registrar) awaitServers(ctx context.Context, all bool) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	version := r.topics.Version()
	behind := func(server string) bool { return r.outcomes[server] == nil && r.attempted[server].Compare(version) < 0 }
	suffices := func(server string) bool { return !all && r.outcomes[server] == nil && !behind(server) }
	for ctx.Err() == nil {
		r.mu.Lock()
		pending, recorded := slices.ContainsFunc(r.servers, behind) && !slices.ContainsFunc(r.servers, suffices), r.recorded
		r.mu.Unlock()
		if !pending {
			return
		}
		select {
		case <-recorded:
		case <-ctx.Done():
		}
	}
}

// Problems returns a problem for each name server that has not accepted the last registration.
func (r *Registrar) Problems() []health.Problem {
	r.mu.Lock()
	defer r.mu.Unlock()
	var found health.List
	for _, server := range r.servers {
		err, tried := r.outcomes[server]
		switch _, responded := errors.AsType[*protocol.Error](err); {
		case !tried:
			found.Addf(health.Starting, server, "name server %s has not responded yet", server)
		case responded:
			found.Addf(namesrvRejects, server, "name server %s rejects this broker, so its clients get no current routes: %v", server, err)
		case err != nil:
			found.Addf(namesrvUnreachable, server, "cannot register with name server %s, so its clients do not find this broker: %v", server, err)
		}
	}
	return found
}

// keep registers with one name server until ctx ends, then takes the registration
// back so that clients leave at once.
func (r *Registrar) keep(ctx context.Context, server string) error {
	l := r.NewSession(server)
	pace := rate.NewLimiter(rate.Every(BatchInterval), 1)
	failing, retry := false, wake.Backoff{Min: firstRegisterRetry, Max: registerRetry}
	known := false // the server may have a registration of this broker
	for pace.Wait(ctx) == nil {
		changed := r.change() // before the view, so that no change falls between
		version := r.topics.Version()
		err := l.Update(ctx)
		if ctx.Err() == nil {
			r.record(server, version, err)
		}
		known = known || !errors.Is(err, remoting.ErrNotSent)
		pause := time.Until(l.completeAt)
		if r.slave != nil {
			pause = min(pause, masterPoll)
		}
		if err != nil && ctx.Err() == nil {
			pause, changed = retry.Next(), nil
			if !failing {
				r.log.Warn("cannot register with the name server; trying on", "namesrv", server, "err", err)
			}
		} else if failing && err == nil {
			retry.Reset()
			r.log.Info("registered with the name server again", "namesrv", server)
		}
		failing = err != nil
		wake.SleepOr(ctx, pause, changed)
	}
	if !known {
		return nil
	}
	return r.unregister(context.WithoutCancel(ctx), server)
}

// A listing is this broker's with one name server.
type Session struct {
	registrar  *Registrar
	server     string
	told       offer     // what the server knows; without topics: nobody is sure
	completeAt time.Time // when it is told everything, changed or not
	// conn carried the last registration. A name server forgets a broker when that connection closes.
	conn *remoting.Conn
}

// NewSession returns a Session whose first Update is a complete registration. Run has one for each name server.
func (r *Registrar) NewSession(server string) *Session { return &Session{registrar: r, server: server} }

// Update tells the server what it has to hear now.
func (l *Session) Update(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	conn, err := l.registrar.client.Conn(ctx, l.server)
	if err != nil {
		return err
	}
	if conn != l.conn {
		l.conn, l.told = conn, offer{}
	}
	now := l.registrar.offer()
	n, err := l.next(ctx, now)
	if err != nil || len(n.body) == 0 {
		return err
	}
	l.told = offer{}
	answer, err := l.registrar.client.Call(ctx, l.server, protocol.NewRequest(protocol.RegisterBroker, &n.header, n.body))
	if err == nil {
		err = answer.Err()
	} else if errors.Is(err, remoting.ErrTimeout) {
		conn.Close() // TCP would retransmit at growing intervals long after the host is back
	}
	if err == nil {
		l.told = now
		l.registrar.reportMaster(answer)
	}
	return err
}

// next is the topics that are new or changed, if any, or all when that is due: only
// then does the server hear of those that are gone.
func (l *Session) next(ctx context.Context, now offer) (notice, error) {
	if l.told.topics != nil && l.told.permission == now.permission && time.Now().Before(l.completeAt) {
		news := now.since(l.told.topics)
		if len(news) == 0 && !l.registrar.seeksMaster() {
			return notice{}, nil
		}
		if l.remembered(ctx, l.registrar.version(l.told.topics)) {
			return l.registrar.encode(now.topics, news, false)
		}
	}
	l.completeAt = time.Now().Add(l.registrar.interval)
	return l.registrar.encodeAll(now)
}

// remembered asks the server whether it has what it was told last. One that has
// started again would take a few topics for all that there are.
func (l *Session) remembered(ctx context.Context, version protocol.DataVersion) bool {
	body, err := protocol.Marshal(version)
	if err != nil {
		return false
	}
	answer, err := l.registrar.client.Call(ctx, l.server, protocol.NewRequest(protocol.QueryDataVersion, &protocol.QueryDataVersionRequest{
		BrokerName: l.registrar.header.BrokerName, BrokerAddr: l.registrar.header.BrokerAddr,
		ClusterName: l.registrar.header.ClusterName, BrokerID: l.registrar.header.BrokerID,
	}, body))
	var h protocol.QueryDataVersionResponse
	return err == nil && answer.Err() == nil && answer.DecodeHeader(&h) == nil && !h.Changed
}

// encodeAll makes a complete registration, or takes the last one: name servers know
// the same bytes again.
func (r *Registrar) encodeAll(now offer) (notice, error) {
	r.encoding.Lock()
	defer r.encoding.Unlock()
	if r.of == now {
		return r.complete, nil
	}
	n, err := r.encode(now.topics, now.since(new(topics.View)), true)
	if err == nil {
		r.complete, r.of = n, now
	}
	return n, err
}

// since is what was not there before.
func (o offer) since(before *topics.View) map[string]protocol.TopicConfig {
	configs := make(map[string]protocol.TopicConfig, max(0, o.topics.Len()-before.Len()))
	for name, topic := range o.topics.Since(before) {
		config := topic.TopicConfig
		if o.permission != protocol.PermRead|protocol.PermWrite {
			config.Perm &= o.permission
		}
		configs[name] = config
	}
	return configs
}

func (r *Registrar) encode(view *topics.View, configs map[string]protocol.TopicConfig, complete bool) (notice, error) {
	body := protocol.RegisterBrokerBody{FilterServerList: []string{}}
	body.TopicConfigSerializeWrapper.DataVersion = r.version(view)
	mappings := map[string]protocol.TopicQueueMappingInfo{}
	for name := range configs {
		if mapping := view.Get(name).Mapping; mapping != nil {
			mappings[name] = mapping.Info()
		}
	}
	body.TopicConfigSerializeWrapper.TopicQueueMappingInfoMap = mappings
	body.TopicConfigSerializeWrapper.TopicConfigTable = configs
	n := notice{header: r.header}
	// A slave's copy may be empty or old, so it must not remove topics from the routes.
	n.header.Complete, n.header.Compressed = complete && r.slave == nil, len(configs) > plainTopics
	var err error
	n.body, err = body.Encode(n.header.Compressed)
	n.header.BodyCRC32 = protocol.BodyCRC32(n.body)
	return n, err
}

func (r *Registrar) unregister(ctx context.Context, server string) error {
	ctx, cancel := context.WithTimeout(ctx, unregisterTimeout)
	defer cancel()
	_, err := r.client.Call(ctx, server, protocol.NewRequest(protocol.UnregisterBroker, &protocol.UnregisterBrokerRequest{
		BrokerName: r.header.BrokerName, BrokerAddr: r.header.BrokerAddr,
		ClusterName: r.header.ClusterName, BrokerID: r.header.BrokerID,
	}, nil))
	if err != nil {
		r.log.Info("could not unregister; the name server will notice", "namesrv", server, "err", err)
	}
	return nil
}
