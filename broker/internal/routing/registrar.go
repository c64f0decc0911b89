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
	// The pause after a failed registration doubles from firstRegisterRetry to maxRegisterRetry.
	firstRegisterRetry = 50 * time.Millisecond
	maxRegisterRetry   = 2 * time.Second
	registerTimeout    = 6 * time.Second
	// unregisterTimeout is how long an unresponsive name server can delay a stop, and so a hand-over.
	unregisterTimeout = 200 * time.Millisecond
	// BatchInterval is the shortest time between two registrations with one name server. Changes are batched meanwhile.
	BatchInterval = 20 * time.Millisecond
	// maxUncompressedTopics is the most topics that are sent as JSON. More might not fit a frame, so they are
	// compressed. That encoding omits some flags, which name servers do not pass on to clients.
	maxUncompressedTopics = 10_000
	// masterPollInterval is how often a slave without a master asks the name servers for one.
	masterPollInterval = time.Second
)

var (
	// namesrvUnreachable is reported when the broker cannot register at a name server.
	namesrvUnreachable = health.Kind{Code: "namesrv-unreachable", Severity: health.Degraded,
		Fix: "Start the name server, or correct broker.namesrv."}
	// namesrvRejects is reported when a name server rejects the broker's login.
	namesrvRejects = health.Kind{Code: "namesrv-rejects", Severity: health.Degraded,
		Fix: "Give access.admin the password that the name server has for that user. A restart does not help."}
)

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

// Slave configures the registration of a read-only broker. The functions may be nil, and are called concurrently.
type Slave struct {
	// RegisterAsMaster registers the broker with id 0, the only one whose HAAddress name servers pass on.
	RegisterAsMaster bool
	// OnMaster receives the master's addresses from each response of a name server that has them.
	OnMaster func(brokerAddr, haAddr string)
	// LacksMaster reports whether the slave is not connected to a master. It then polls the name servers for one.
	LacksMaster func() bool
}

// A Registrar registers a broker with every name server: with all topics at the start and after each Options.Interval,
// and at once with the topics that are new or changed. Each name server has its own goroutine and retries, so an
// unreachable one does not delay the others. It is safe for concurrent use once Run has begun.
type Registrar struct {
	servers  []string
	interval time.Duration // between complete registrations
	header   protocol.RegisterBrokerRequest
	topics   *topics.Table
	client   *remoting.Client
	log      *slog.Logger
	term     int64  // Options.Term
	slave    *Slave // nil for a master

	mu         sync.Mutex
	changed    chan struct{}    // closed and replaced when topics change
	lastErrors map[string]error // of the last registration with each server; no entry before the first
	// attempted has the topics' version at the start of the last registration with each server.
	attempted    map[string]protocol.DataVersion
	attemptEnded chan struct{} // closed and replaced when a registration ends

	topicsMu       sync.Mutex
	permission     int32        // limits that of each topic
	pinned         *topicSet    // replaces the current topics while ChangePermission saves the table
	complete       registration // the last complete one, cached for all name servers
	completeTopics topicSet     // the content of complete
}

// NewRegistrar returns the Registrar of a master. Call SetTopics, SetPermission and SetAddress before Run.
func NewRegistrar(o Options) *Registrar {
	r := &Registrar{
		servers: o.NameServers, interval: o.Interval, term: o.Term, log: o.Logger, changed: make(chan struct{}), lastErrors: map[string]error{},
		attempted: map[string]protocol.DataVersion{}, attemptEnded: make(chan struct{}),
		header: protocol.RegisterBrokerRequest{BrokerName: o.Broker, ClusterName: o.Cluster, BrokerID: o.BrokerID, HAServerAddr: o.HAAddress},
	}
	r.client = remoting.NewClient(remoting.ClientOptions{
		Network: o.Network, Signer: o.Signer, Logger: o.Logger,
		OnClose: func(*remoting.Conn) { r.Notify() }, // see Session.conn
	})
	return r
}

// SetTopics sets the table whose topics are registered. The table must call Notify when it changes.
func (r *Registrar) SetTopics(table *topics.Table) { r.topics = table }

// SetAddress sets the broker's advertised address.
func (r *Registrar) SetAddress(address string) {
	r.header.BrokerAddr, r.header.HAServerAddr = address, cmp.Or(r.header.HAServerAddr, address)
}

// AsSlave makes the Registrar a slave's. Call it before Run. Name servers accept a slave's topics when they know no
// master, but only if its registration has the field enableActingMaster.
func (r *Registrar) AsSlave(slave Slave) {
	r.slave, r.header.EnableActingMaster = &slave, protocol.Some(false)
	if slave.RegisterAsMaster {
		r.header.BrokerID = 0
	}
}

// Term returns Options.Term.
func (r *Registrar) Term() int64 { return r.term }

// currentTopics returns the topicSet to register now.
func (r *Registrar) currentTopics() topicSet {
	r.topicsMu.Lock()
	defer r.topicsMu.Unlock()
	if r.pinned != nil {
		return *r.pinned
	}
	return topicSet{r.topics.View(), r.permission}
}

// ChangePermission limits the permissions of the registered topics. It saves the topic table with a new version,
// because a name server updates known topics only then. If the save fails, the permission stays as it was.
func (r *Registrar) ChangePermission(permission int32) error {
	// The save may wait for a slave. Registrations continue meanwhile, but must not pair the new version with the old permission.
	before := r.currentTopics()
	r.topicsMu.Lock()
	r.pinned = &before
	r.topicsMu.Unlock()
	err := r.topics.Renew()
	if err != nil {
		permission = before.permission
	}
	r.SetPermission(permission)
	return err
}

// SetPermission is ChangePermission without a new version of the topic table. It is for the start, and for a slave,
// which gets the version from its master.
func (r *Registrar) SetPermission(permission int32) {
	r.topicsMu.Lock()
	r.permission, r.pinned = permission, nil
	r.topicsMu.Unlock()
	r.Notify()
}

// seeksMaster reports whether this is a slave that is not connected to a master.
func (r *Registrar) seeksMaster() bool {
	return r.slave != nil && r.slave.OnMaster != nil && r.slave.LacksMaster != nil && r.slave.LacksMaster()
}

// reportMaster passes the master's addresses in a name server's response to Slave.OnMaster.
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

// Run keeps the broker registered with all name servers until ctx ends, and then unregisters it.
func (r *Registrar) Run(ctx context.Context) error {
	connections, disconnect := context.WithCancel(context.WithoutCancel(ctx))
	var client errgroup.Group
	client.Go(func() error { return r.client.Run(connections) })
	var servers errgroup.Group
	for _, server := range r.servers {
		servers.Go(func() error { return r.maintain(ctx, server) })
	}
	<-ctx.Done()
	err := servers.Wait()
	r.client.CloseConns() // an unresponsive server would not accept the queued requests
	disconnect()
	return errors.Join(err, client.Wait())
}

// Notify makes Run update each name server now. It does not block.
func (r *Registrar) Notify() {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.changed)
	r.changed = make(chan struct{})
}

func (r *Registrar) nextChange() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed
}

func (r *Registrar) recordAttempt(server string, version protocol.DataVersion, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastErrors[server], r.attempted[server] = err, version
	close(r.attemptEnded)
	r.attemptEnded = make(chan struct{})
}

// NextAttempt returns a channel that is closed when the next registration ends.
func (r *Registrar) NextAttempt() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.attemptEnded
}

// registeredAt reports whether a server has accepted the last registration.
func (r *Registrar) registeredAt(server string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	err, tried := r.lastErrors[server]
	return tried && err == nil
}

// Await waits up to a second until the name servers have the current topics. It skips those whose last registration failed.
func (r *Registrar) Await(ctx context.Context) { r.awaitServers(ctx, true) }

// awaitServers is Await for all name servers, or for any one of them.
func (r *Registrar) awaitServers(ctx context.Context, all bool) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	version := r.topics.Version()
	outdated := func(server string) bool {
		return r.lastErrors[server] == nil && r.attempted[server].Compare(version) < 0
	}
	suffices := func(server string) bool { return !all && r.lastErrors[server] == nil && !outdated(server) }
	for ctx.Err() == nil {
		r.mu.Lock()
		pending, attemptEnded := slices.ContainsFunc(r.servers, outdated) && !slices.ContainsFunc(r.servers, suffices), r.attemptEnded
		r.mu.Unlock()
		if !pending {
			return
		}
		select {
		case <-attemptEnded:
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
		err, tried := r.lastErrors[server]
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

// maintain keeps the broker registered with one name server until ctx ends. It then unregisters, so that clients
// leave at once.
func (r *Registrar) maintain(ctx context.Context, server string) error {
	s := r.NewSession(server)
	limiter := rate.NewLimiter(rate.Every(BatchInterval), 1)
	failing, retry := false, wake.Backoff{Min: firstRegisterRetry, Max: maxRegisterRetry}
	sent := false // the server may have a registration of this broker
	for limiter.Wait(ctx) == nil {
		changed := r.nextChange() // before the view, so that no change is missed
		version := r.topics.Version()
		err := s.Update(ctx)
		if ctx.Err() == nil {
			r.recordAttempt(server, version, err)
		}
		sent = sent || !errors.Is(err, remoting.ErrNotSent)
		pause := time.Until(s.nextComplete)
		if r.slave != nil {
			pause = min(pause, masterPollInterval)
		}
		if err != nil && ctx.Err() == nil {
			pause, changed = retry.Next(), nil
			if !failing {
				r.log.Warn("cannot register with the name server; retrying", "namesrv", server, "err", err)
			}
		} else if failing && err == nil {
			retry.Reset()
			r.log.Info("registered with the name server again", "namesrv", server)
		}
		failing = err != nil
		wake.SleepOr(ctx, pause, changed)
	}
	if !sent {
		return nil
	}
	return r.unregister(context.WithoutCancel(ctx), server)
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
