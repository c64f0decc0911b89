package kafka

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/template"
)

// Options configure a Driver. Only URL is required.
type Options struct {
	URL     string // kafka://host:port or tls://host:port; several are separated by commas
	TLS     *tls.Config
	Network sockets.Network // nil: the operating system's

	User, Password string
	Token          string // for oauthbearer, instead of a user
	SASL           string // scram-sha-512, scram-sha-256, plain or oauthbearer; default: those that the broker offers
	ClientID       string // default: sluice-<edge id>

	// NoTransactions makes the sender an idempotent producer, which needs no cursor topic.
	NoTransactions bool

	Topic string // template; default "{topic}"
	// Timeout limits a handshake, and the wait for a response while no bytes move; default 10 s.
	Timeout time.Duration
	Logger  *slog.Logger // nil: discard
}

const (
	// siteName is Site.Broker for all Kafka clusters.
	siteName = "kafka"
	// An open transaction holds up the read_committed consumers of its partitions, so its timeout starts short. It
	// grows on a link that needs more, up to the brokers' default limit.
	firstTransactionTimeout, longestTransactionTimeout = time.Minute, 15 * time.Minute
)

// A Driver sends to one Kafka cluster.
type Driver struct {
	*forward.Core
	o           Options
	secret      atomic.Pointer[string] // the current token or password
	created     time.Time
	destination string
	topic       template.Template
	site        forward.Site
	cluster     *cluster
	cursors     cursors
	substitutes substitutes

	aborting longlock.Attempt
	aborted  atomic.Bool // see abortAbandoned

	storedAtRetry uint64 // Stats.Stored at the last retry of transactions; only inspect uses it

	lastTable         atomic.Pointer[cursorTable]
	fallback          atomic.Pointer[forbiddenError]     // nil while transactions are used
	unsequenced       atomic.Pointer[idempotenceRefusal] // nil unless records go without a producer id
	uncoordinatedAt   atomic.Pointer[time.Time]          // when the cluster first named no transaction coordinator
	transactionMillis atomic.Int32
	uncompressed      atomic.Bool // the cluster has rejected compression

	mu      sync.Mutex
	sources map[forward.Source]*source
}

// New checks o. It opens no connection.
func New(o Options) (*Driver, error) {
	o.Timeout, o.Logger = cmp.Or(o.Timeout, 10*time.Second), cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.Topic = cmp.Or(o.Topic, "{topic}")
	servers, err := link.Kafka.ParseServers(o.URL)
	if err != nil {
		return nil, err
	}
	encryption := link.ClientTLS(o.TLS, servers[0])
	d := &Driver{o: o, created: time.Now(), sources: map[forward.Source]*source{}}
	d.secret.Store(new(cmp.Or(o.Token, o.Password)))
	mechanisms, err := mechanismsOf(&o, &d.secret, encryption != nil)
	if err != nil {
		return nil, err
	}
	if d.topic, err = template.ParseAddress(o.Topic); err != nil {
		return nil, fmt.Errorf("topic: %w", err)
	}
	d.cluster = &cluster{topics: map[string]*topicState{}, pool: &pool{
		link: link.Wrap(o.Network, link.Hosts(servers)), tls: encryption, timeout: o.Timeout, clientID: d.clientID,
		mechanisms: mechanisms, broken: func() { d.AuditNow() }, brokers: map[string]*broker{}, conns: map[*conn]bool{},
	}}
	for _, s := range servers {
		d.cluster.seeds = append(d.cluster.seeds, strings.ToLower(s.Address))
	}
	slices.Sort(d.cluster.seeds)
	d.site = forward.Site{Broker: siteName, Cluster: int64(xxhash.Sum64String(strings.Join(d.cluster.seeds, ",")))}
	d.cursors.cluster = d.cluster
	d.cluster.breaks.Store(rand.Uint64()) // see forward.Contact
	d.transactionMillis.Store(int32(min(max(firstTransactionTimeout, 3*o.Timeout), longestTransactionTimeout).Milliseconds()))
	d.Core = forward.New(d, o.Logger)
	d.destination = fmt.Sprintf("kafka %s topic=%s", strings.Join(d.cluster.seeds, ","), o.Topic)
	d.UseSettings(d.destination, o.User)
	return d, nil
}

func (d *Driver) clientID() string { return cmp.Or(d.o.ClientID, "sluice-"+d.Ledger().Edge()) }

// Serve closes all connections when ctx ends.
func (d *Driver) Serve(ctx context.Context) error {
	d.cluster.setStopped(false)
	<-ctx.Done()
	d.cluster.setStopped(true)
	return nil
}

// Reset drops all connections, and with Resolve the metadata.
func (d *Driver) Reset(r forward.Remedy) {
	if r == forward.Resolve {
		d.cluster.forget()
	}
	d.cluster.closeAll()
}

// Features implements forward.Sender.
func (d *Driver) Features() forward.Features {
	return forward.Features{
		Destination: d.destination,
		UseLedger:   d.UseLedger, Link: d.cluster.link, Problems: d.problems,
		BodyBytes: func(m *message.Message, c forward.Compression) int { return d.compression(c).ShrunkBytes(m.Body) },
		Throttled: func() time.Time { return *cmp.Or(d.cluster.throttled.Load(), new(time.Time)) },
		UseSecret: func(secret string) { d.secret.Store(&secret) },
		Probe:     d.cluster.verify,
		Verify:    func(ctx context.Context, _ string) error { return d.cluster.verify(ctx) },
	}
}
