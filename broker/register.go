package broker

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

const (
	registerRetry   = 2 * time.Second
	registerTimeout = 6 * time.Second
	// newsInterval is how long changes gather behind one that has been told.
	newsInterval = 20 * time.Millisecond
	// plainTopics is how many are told as JSON. More might not fit a frame: they
	// go compressed, at the price of flags that name servers do not hand on.
	plainTopics = 10_000
)

// registrar tells every name server what this broker serves: all of it at start and
// every 30 seconds, and at once the topics that are new or changed. A name server
// that is unreachable is tried again sooner and on its own, so that one dead server
// delays nobody.
type registrar struct {
	servers  []string
	interval time.Duration // between complete registrations
	header   protocol.RegisterBrokerRequest
	topics   *topics.Table
	client   *remoting.Client
	log      *slog.Logger

	mu      sync.Mutex
	changed chan struct{} // closed and replaced when topics change

	encoding   sync.Mutex
	permission int32  // what clients may do here at most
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
func (r *registrar) offer() offer {
	r.encoding.Lock()
	defer r.encoding.Unlock()
	return offer{r.topics.View(), r.permission}
}

// permit bounds what clients may do here, by what name servers tell them. A name server
// takes topics that it knows anew only with another version.
func (r *registrar) permit(permission int32) error {
	r.encoding.Lock()
	defer r.encoding.Unlock()
	if err := r.topics.Renew(); err != nil {
		return err
	}
	r.permission = permission
	return nil
}

// A notice is one registration as it is sent.
type notice struct {
	header protocol.RegisterBrokerRequest
	body   []byte
}

func newRegistrar(o *Options) *registrar {
	return &registrar{
		servers: o.NameServers, interval: o.registerInterval, log: o.Logger, changed: make(chan struct{}),
		client: remoting.NewClient(remoting.ClientOptions{Network: o.Network, Signer: o.Signer, Logger: o.Logger}),
		header: protocol.RegisterBrokerRequest{BrokerName: o.Name, ClusterName: o.Cluster, BrokerID: o.ID},
	}
}

// announce sets the address that name servers are told.
func (r *registrar) announce(address string) {
	r.header.BrokerAddr, r.header.HAServerAddr = address, address
}

// run keeps the broker registered everywhere until ctx ends, and then takes the
// registrations back.
func (r *registrar) run(ctx context.Context) error {
	connections, hangUp := context.WithCancel(context.WithoutCancel(ctx))
	var client errgroup.Group
	client.Go(func() error { return r.client.Run(connections) })
	var servers errgroup.Group
	for _, server := range r.servers {
		servers.Go(func() error { return r.keep(ctx, server) })
	}
	<-ctx.Done()
	err := servers.Wait()
	hangUp()
	return errors.Join(err, client.Wait())
}

// topicsChanged makes every name server hear of the change now.
func (r *registrar) topicsChanged() {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.changed)
	r.changed = make(chan struct{})
}

func (r *registrar) change() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed
}

// keep registers with one name server until ctx ends, then takes the registration
// back so that clients leave at once.
func (r *registrar) keep(ctx context.Context, server string) error {
	l := listing{registrar: r, server: server}
	pace := rate.NewLimiter(rate.Every(newsInterval), 1)
	failing := false
	known := false // the server may have a registration of this broker
	for pace.Wait(ctx) == nil {
		changed := r.change() // before the view, so that no change falls between
		err := l.update(ctx)
		known = known || !errors.Is(err, remoting.ErrNotSent)
		pause := time.Until(l.completeAt)
		if err != nil && ctx.Err() == nil {
			pause, changed = registerRetry, nil
			if !failing {
				r.log.Warn("cannot register with the name server; trying on", "namesrv", server, "err", err)
			}
		} else if failing && err == nil {
			r.log.Info("registered with the name server again", "namesrv", server)
		}
		failing = err != nil
		timer := time.NewTimer(pause)
		select {
		case <-ctx.Done():
		case <-changed:
		case <-timer.C:
		}
		timer.Stop()
	}
	if !known {
		return nil
	}
	return r.unregister(context.WithoutCancel(ctx), server)
}

// A listing is this broker's with one name server.
type listing struct {
	*registrar
	server     string
	told       offer     // what the server knows; without topics: nobody is sure
	completeAt time.Time // when it is told everything, changed or not
}

// update tells the server what it has to hear now.
func (l *listing) update(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	now := l.offer()
	n, err := l.next(ctx, now)
	if err != nil || len(n.body) == 0 {
		return err
	}
	l.told = offer{}
	answer, err := l.client.Call(ctx, l.server, protocol.NewRequest(protocol.RegisterBroker, &n.header, n.body))
	if err == nil {
		err = answer.Err()
	}
	if err == nil {
		l.told = now
	}
	return err
}

// next is the topics that are new or changed, if any, or all when that is due: only
// then does the server hear of those that are gone.
func (l *listing) next(ctx context.Context, now offer) (notice, error) {
	if l.told.topics != nil && l.told.permission == now.permission && time.Now().Before(l.completeAt) {
		news := now.since(l.told.topics)
		if len(news) == 0 {
			return notice{}, nil
		}
		if l.remembered(ctx, l.told.topics.Version()) {
			return l.encode(now.topics.Version(), news, false)
		}
	}
	l.completeAt = time.Now().Add(l.interval)
	return l.encodeAll(now)
}

// remembered asks the server whether it has what it was told last. One that has
// started again would take a few topics for all that there are.
func (l *listing) remembered(ctx context.Context, version protocol.DataVersion) bool {
	body, err := protocol.Marshal(version)
	if err != nil {
		return false
	}
	answer, err := l.client.Call(ctx, l.server, protocol.NewRequest(protocol.QueryDataVersion, &protocol.QueryDataVersionRequest{
		BrokerName: l.header.BrokerName, BrokerAddr: l.header.BrokerAddr,
		ClusterName: l.header.ClusterName, BrokerID: l.header.BrokerID,
	}, body))
	var h protocol.QueryDataVersionResponse
	return err == nil && answer.Err() == nil && answer.DecodeHeader(&h) == nil && !h.Changed
}

// encodeAll makes a complete registration, or takes the last one: name servers know
// the same bytes again.
func (r *registrar) encodeAll(now offer) (notice, error) {
	r.encoding.Lock()
	defer r.encoding.Unlock()
	if r.of == now {
		return r.complete, nil
	}
	n, err := r.encode(now.topics.Version(), now.since(new(topics.View)), true)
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

func (r *registrar) encode(version protocol.DataVersion, configs map[string]protocol.TopicConfig, complete bool) (notice, error) {
	body := protocol.RegisterBrokerBody{FilterServerList: []string{}}
	body.TopicConfigSerializeWrapper.DataVersion = version
	body.TopicConfigSerializeWrapper.TopicConfigTable = configs
	n := notice{header: r.header}
	n.header.Complete, n.header.Compressed = complete, len(configs) > plainTopics
	var err error
	n.body, err = body.Encode(n.header.Compressed)
	n.header.BodyCRC32 = protocol.BodyCRC32(n.body)
	return n, err
}

func (r *registrar) unregister(ctx context.Context, server string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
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
