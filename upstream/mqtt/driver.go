// Package mqtt is the driver for MQTT 3.1.1 and 5. It uses Paho's codecs and not its clients, which retry and store
// messages on their own.
//
// A server never recognizes a message that is sent again. A source uses one connection at a time (pool.go), within the
// server's limits (connection.go). With downlinks there is only one connection, whose session is persistent:
//
//	socket ─▶ reader ─▶ inbox ─▶ receiver ─▶ receipts ─▶ spool ─▶ PUBACK
//
// Lock order: a source's State, Driver.trying, Driver.dialing, a connection's turn, session.subscribing, the connection's
// calling, sessionState.receiving, Driver.mu, the connection's mu, sessionState.mu, the mu of a session or of the echoes.
package mqtt

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/template"
)

// Options configure a Driver. Only URL is required.
type Options struct {
	URL            string // of one or more servers, separated by commas
	User, Password string
	TLS            *tls.Config
	// Topic is the template of the MQTT topic. By default a message keeps the MQTT topic with which it came in, or
	// else gets the name of its upstream topic.
	Topic string
	QoS   int // 1 (the default) or 2
	// ClientID defaults to sluice-<edge id>-<Name>. Only the default allows further connections.
	ClientID string
	Name     string        // of the upstream
	Version  string        // "5", "3.1.1" or "auto" (the default)
	Timeout  time.Duration // of a handshake or an acknowledgement; default 10 s
	Network  sockets.Network
	Logger   *slog.Logger

	// RemovePrefix is taken from each topic that has it, and then AddPrefix is put before each. In them and in
	// StatusTopic, {edge} is the edge's id.
	AddPrefix, RemovePrefix string
	// StatusTopic, if set, has the retained message 1 while the sender is connected, and 0 otherwise.
	StatusTopic string
	// OmitMetadata leaves out the user properties that no producer has set, such as the ids of the message and the edge.
	OmitMetadata bool
}

// A Driver publishes to an MQTT server. It connects when it is first used, and again after each failure.
type Driver struct {
	*forward.Core
	o         Options
	version   version // 0: auto
	topic     template.Template
	servers   []*server
	link      *link.Link
	meters    [maxConnections]*link.Meter
	allowance *link.Allowance[forward.Source]

	trying      longlock.Mutex            // its holder may run a trial; unlike a turn, it keeps its waiters in order across a close
	dialing     longlock.Attempt          // its holder may open a connection
	dialed      [maxConnections]time.Time // end of the last handshake of each client id; guarded by dialing
	endsSession bool                      // the next CONNECT asks for a clean session; guarded by dialing
	retaining   wake.Signal               // a retained message is published
	crowded     wake.Signal               // sources share a full window
	running     sync.WaitGroup

	password      atomic.Pointer[string] // replaces o.Password
	droppedRetain atomic.Bool
	fetcher       fetcher
	state         atomic.Pointer[sessionState] // set before the first connection

	mu        sync.Mutex
	stopped   bool
	conns     [maxConnections]*connection // nil or closed if unused; the others are only opened beside the first
	preferred int                         // index of the server to try first
	growAt    time.Time                   // no further connection is opened before
	flows     map[forward.Source]*flow

	takeovers    takeovers
	failingCalls map[string]failingCall // by name
	statusErr    error                  // why the server does not have the status
}

// New checks o; it opens no connection.
func New(o Options) (*Driver, error) {
	o.QoS, o.Timeout, o.Logger = cmp.Or(o.QoS, 1), cmp.Or(o.Timeout, 10*time.Second), cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	servers, urlErr := link.MQTT.ParseServers(o.URL)
	topic, topicErr := template.ParseAddress(o.Topic)
	if err := cmp.Or(urlErr, topicErr, o.check()); err != nil {
		return nil, fmt.Errorf("mqtt upstream: %w", err)
	}
	d := &Driver{
		o: o, version: versions[o.Version], topic: topic, link: link.Wrap(o.Network, link.Hosts(servers)),
		crowded: wake.NewSignal(), retaining: wake.NewSignal(),
		flows: map[forward.Source]*flow{}, failingCalls: map[string]failingCall{},
	}
	d.fetcher.d, d.fetcher.waiting = d, map[wake.Signal]bool{}
	d.fetcher.list.Store(&downlinkList{emptied: time.Now()})
	for _, s := range servers {
		d.servers = append(d.servers, newServer(s, o.TLS))
	}
	d.allowance = link.NewAllowance[forward.Source](o.Timeout)
	for i := range d.meters {
		d.meters[i] = link.NewMeter(o.Timeout)
	}
	d.password.Store(&o.Password)
	d.Core = forward.New(d, o.Logger)
	d.UseSettings(d.destination(), o.User, o.ClientID, fmt.Sprint(d.version, o.QoS))
	return d, nil
}

func (o *Options) check() error {
	switch _, known := versions[o.Version]; {
	case !known:
		return fmt.Errorf("version %q is not auto, 5 or 3.1.1", o.Version)
	case o.QoS != 1 && o.QoS != 2:
		return fmt.Errorf("QoS %d is not 1 or 2", o.QoS)
	case o.Timeout < 0:
		return errors.New("the timeout is negative")
	case !mqttprops.Plain(o.ClientID) || !mqttprops.Plain(o.User) || !mqttprops.Plain(o.Name):
		return errors.New("the client id, user and name must be UTF-8 without control characters")
	case max(len(o.ClientID), len(o.User), len(o.Password)) > mqttprops.MaxString:
		return errors.New("the client id, user and password have at most 65535 bytes each")
	}
	if err := mqttprops.CheckTopic(o.StatusTopic); o.StatusTopic != "" && err != nil {
		return fmt.Errorf("the status topic: %w", err)
	}
	return mqttprops.Prefixes{Remove: o.RemovePrefix, Add: o.AddPrefix}.Check()
}

// withEdge replaces {edge} in an option.
func (d *Driver) withEdge(text string) string { return identity.Expand(text, d.Ledger().Edge()) }

func (d *Driver) prefixes() mqttprops.Prefixes {
	return mqttprops.Prefixes{Remove: d.withEdge(d.o.RemovePrefix), Add: d.withEdge(d.o.AddPrefix)}
}

// localTopic returns the local topic under which a reply reaches a topic of the server.
func (d *Driver) localTopic(topic string) string {
	if local, ok := d.prefixes().Source(topic); ok {
		return local
	}
	return topic
}

// Serve opens further connections when they are needed, and closes all when ctx ends.
func (d *Driver) Serve(ctx context.Context) error {
	d.locked(func() { d.stopped = false })
	var connecting sync.WaitGroup
	connecting.Go(func() { d.stayConnected(ctx) })
	for d.crowded.Wait(ctx) {
		d.grow(ctx)
	}
	d.locked(func() { d.stopped = true })
	if c := d.primary(); c.open() && c.session != nil {
		c.session.finish()
		c.session.settleEchoes()
	}
	d.closeAll(errStopped)
	connecting.Wait()
	d.running.Wait()
	return nil
}

func (d *Driver) locked(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

// Reset closes the connections. With Resolve, the next server is tried first.
func (d *Driver) Reset(r forward.Remedy) {
	if r == forward.Resolve {
		d.locked(func() { d.preferred = (d.preferred + 1) % len(d.servers) })
	}
	d.closeAll(errReset)
}

// Features implements forward.Sender.
func (d *Driver) Features() forward.Features {
	return forward.Features{
		Destination: d.destination(), BatchLimit: d.batchLimit, UseLedger: d.UseLedger, UseSecret: d.usePassword, Link: d.link,
		CursorSuffices: func() bool { return d.Ledger().AllReceived() },
		Probe:          d.probe, Verify: func(ctx context.Context, _ string) error { return d.probe(ctx) }, Problems: d.problems, PacedBacklog: true,
		Downlinks: &d.fetcher, MQTT: true,
	}
}

// usePassword retires the connections of another password. A server may cut them when that expires, which would repeat
// the messages in flight.
func (d *Driver) usePassword(password string) {
	if before := d.password.Swap(&password); *before != password {
		d.retireAll()
	}
}

func (d *Driver) destination() string {
	var addresses []string
	for _, s := range d.servers {
		addresses = append(addresses, strings.ToLower(s.Address)+s.pathWithoutQuery())
	}
	slices.Sort(addresses)
	place := fmt.Sprintf("mqtt %s topic=%s", strings.Join(slices.Compact(addresses), ","), d.o.Topic)
	if d.o.AddPrefix+d.o.RemovePrefix != "" {
		place += fmt.Sprintf(" add=%s remove=%s", d.o.AddPrefix, d.o.RemovePrefix)
	}
	return place
}

// probe uses the sender's own connection, because a second one with its client id would end that. Pings find
// a dead connection.
func (d *Driver) probe(ctx context.Context) error {
	_, err := d.connected(ctx)
	return err
}

func (d *Driver) batchLimit() int {
	if c := d.primary(); c != nil {
		return c.window
	}
	return 0
}

// downgraded is reported when an MQTT server lacks version 5, QoS 2 or retained messages.
var downgraded = health.Kind{Code: "mqtt-downgraded", Severity: health.Notice,
	Fix: "Enable the feature at the server. To accept the limit, set mqtt_version or qos, or remove MQTT_RETAIN in the route."}

func (d *Driver) problems(upstream string) (found health.List) {
	c := d.primary()
	if c == nil {
		return nil
	}
	if d.isTakenOver() {
		found.Addf(sessionShared, upstream, "upstream %s keeps closing the connection; if another client has the id %s, each gets only a part of the downlinks' messages",
			upstream, d.clientID(0))
	}
	if err := d.statusFailure(); err != nil {
		found.Addf(statusDenied, upstream, "upstream %s does not show this edge as online: %v", upstream, err)
	}
	if c.session != nil {
		c.session.addProblems(&found, upstream)
	}
	d.state.Load().addRefusals(&found, upstream)
	if d.version == 0 && c.version == mqtt311 {
		found.Addf(downgraded, upstream, "upstream %s rejects MQTT 5; with 3.1.1, messages lose their properties, and the server may acknowledge those that it drops", upstream)
	}
	if int(c.qos) < d.o.QoS {
		found.Addf(downgraded, upstream, "upstream %s does not allow QoS %d; using QoS %d", upstream, d.o.QoS, c.qos)
	}
	if !c.retains && d.droppedRetain.Load() {
		found.Addf(downgraded, upstream, "upstream %s does not allow retained messages; sending them without the flag", upstream)
	}
	return found
}
