// Package web is a sidecar's HTTP door, and with Options.Core the HTTP API of a core. openapi.yaml describes the routes.
package web

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/internal/apps/session"
	"github.com/sluicemq/sluice/internal/net/fdlimit"
	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/rocketmq/popclient"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/internal/uploads"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/http/httpforward"
)

// Name is that of the door in ingest.Settings and in its status.
const Name = "http"

const defaultMaxBody = 16 << 20

const (
	patience = time.Minute     // for a client to send a request, or to take an answer
	grace    = 2 * time.Second // at a stop, for requests under way
	lastWord = time.Second     // for the answers of those that were interrupted then

	handoverGrace = 50 * time.Millisecond // see Options.Handover
)

// Options configure a Door. Zero values take the defaults.
type Options struct {
	Path *ingest.Path
	// Core, if not nil, makes the door a core's. It reads from Core instead of Path, serves neither the relay nor
	// replies, files or sidecars that forward, and accepts passwords from other hosts only over TLS.
	Core Topics
	// Sessions reach the brokers for the work queue, and at a core for commands. Nil: these are not served.
	Sessions *session.Pool
	// Uploads stores files. It is required unless Core or Unavailable is set.
	Uploads *uploads.Table

	Listeners []net.Listener // Run closes them
	TLS       *tls.Config    // of those that are TCP; nil: plain HTTP

	// AllowedHosts are the names, besides localhost and IP addresses, under which browsers may use a loopback
	// listener: "host", "*.domain" or "*". If there are any, they apply to all TCP listeners.
	AllowedHosts []string

	MaxBody    int64 // bytes of one request's body, before and after decoding; 16 MiB
	MaxMessage int   // bytes of one message's body; 4 MiB
	// Farewell is how long, at a stop, connections that are kept alive may bring one more request,
	// whose answer tells them to connect anew.
	Farewell time.Duration
	// Handover says that a successor waits for the stop. A connection that has sent no request yet then
	// gets 50 ms instead of 2 s, and so does everything on a standby.
	Handover bool

	// Budget is the memory that requests share with the other inputs. Nil: a budget of the door's own.
	Budget *membudget.Budget

	// Unavailable, if not nil, makes the door a standby's: requests about topics get 503 with its error.
	Unavailable func() error

	// Console is served below /console/, and checks its own callers. Nil: not served.
	Console http.Handler

	// Values are withheld from the status of a client that may not read all messages. They may be nil.
	Values *redact.Values

	Health, Ready, Status, Metrics http.Handler // nil: not served
	Logger                         *slog.Logger

	// Served (may be nil) is told of each event that was written to a reader, whose group may be "".
	Served func(group, topic string, properties []byte)
	// ReadWithoutGroup (may be nil) is told of each message that was written to a reader without a group.
	ReadWithoutGroup func(*message.Message)
}

// A Door serves HTTP.
type Door struct {
	o         Options
	ingest    *ingest.Door
	topics    Topics
	conns     httpguard.Conns
	waits     waitTable
	popSlots  popclient.Slots
	foreign   atomic.Int64 // connections of other protocols
	warnings  rate.Sometimes
	inflating sync.Mutex // held while a feed decompresses a message, which takes memory outside the budget
	// A web page must not act in the name of a browser that runs on this host.
	ownSite http.CrossOriginProtection
	mux     http.ServeMux
	routes  []string        // the patterns of mux that openapi.yaml must describe
	open    context.Context // ends when the stop begins
}

// New serves nothing before Run.
func New(o Options) *Door {
	o.MaxBody, o.MaxMessage = cmp.Or(o.MaxBody, defaultMaxBody), cmp.Or(o.MaxMessage, 4<<20)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Budget == nil {
		o.Budget = membudget.New(membudget.Default)
	}
	d := &Door{o: o, ingest: o.Path.Door(Name), open: context.Background(), warnings: rate.Sometimes{Interval: time.Minute}}
	d.ingest.Show(d.figures)
	d.conns.Limit, d.conns.Clients = fdlimit.Share(httpguard.MaxConnections), true
	d.conns.OnLimit = func(limit, effect string) { d.ingest.Exceeded(limit, "", effect) }
	d.conns.OnEvicted = func() { d.ingest.Reached("connections", "", "the longest silent one was closed for a new one") }
	d.waits = waitTable{limit: d.conns.Limit / 2, byClient: map[string]int{}}
	d.handle("POST /v1/topics/{topic}/messages", d.aboutTopic(d.postWith(formatOf)))
	d.handle("GET /v1/topics/{topic}/events", d.aboutTopic(d.getEvents))
	d.handle("POST /v1/topics/{topic}/groups/{group}/position", d.aboutTopic(d.postPosition))
	d.mountOpenAPI()
	d.mountMonitoring()
	if o.Sessions != nil || o.Unavailable != nil {
		d.mountWorkQueue()
	}
	hint := rightFormAtCore
	if d.topics = o.Core; o.Core == nil {
		d.topics, hint = localTopics{o.Path}, rightForm
		d.mountRelay()
		d.handle("OPTIONS /v1/topics/{topic}/messages", d.aboutTopic(d.openCursor))
		d.handle("POST /v1/topics/{topic}/replies/{token}", d.aboutTopic(d.postReply))
		d.handle("PUT /v1/topics/{topic}/files/{name...}", d.aboutTopic(d.putFile))
		d.mux.Handle("PUT /v1/topics/{topic}/files", d.aboutTopic(d.putFile)) // an error, because curl takes a redirect for a success
	} else if o.Sessions != nil {
		d.mountCommands()
	}
	httpguard.RejectUnknown(&d.mux, hint)
	return d
}

func (d *Door) handle(pattern string, h http.Handler) {
	d.mux.Handle(pattern, h)
	d.routes = append(d.routes, pattern)
}

func (d *Door) mountMonitoring() {
	o := &d.o
	mount := func(pattern string, guard func(http.Handler) http.HandlerFunc, h http.Handler) {
		if h != nil {
			d.handle(pattern, guard(h))
		}
	}
	gate := httpguard.Gate{
		Check: d.mayWatch, WantsCredentials: d.ingest.WantsCredentials, Refuse: refuse,
		MayReadAll: func(r *http.Request) bool { return d.ingest.MayReadAll(clientOf(r)) }, Values: o.Values,
	}
	mount("GET /healthz", gate.Probe, o.Health)
	mount("GET /readyz", gate.Probe, o.Ready)
	mount("GET /v1/status", gate.Private, o.Status)
	mount("GET /metrics", gate.Private, o.Metrics)
	if o.Console != nil {
		d.mux.Handle("/console/", o.Console)
	}
}

// A topicHandler serves a request about a topic. It has not responded if it returns an error.
type topicHandler func(w http.ResponseWriter, r *http.Request, c ingest.Client, topic string) error

// aboutTopic checks what all requests about a topic have in common, and answers with f's error.
func (d *Door) aboutTopic(f topicHandler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if fromSidecar(r) {
			w.Header().Set(httpforward.HeaderInput, "1")
		}
		topic := r.PathValue("topic")
		err := message.ValidateTopic(topic)
		switch {
		case err != nil:
			err = invalid("%v", err)
		case d.ownSite.Check(&http.Request{Method: http.MethodPost, Host: r.Host, URL: r.URL, Header: r.Header}) != nil: // a GET may commit
			d.ingest.CountDenial()
			err = protocol.Errorf(protocol.NoPermission, "pages of other sites may neither send nor read messages")
		case d.o.Unavailable != nil:
			if err = d.ingest.Authenticate(clientOf(r)); err == nil {
				err = ingest.Unavailable(d.o.Unavailable())
			}
		default:
			err = f(w, r, clientOf(r), topic)
		}
		d.record(r, err)
		if err != nil {
			refuse(w, r, err)
		}
	}
}

func (d *Door) countForeign(from net.Addr, first byte) {
	d.foreign.Add(1)
	err := invalid("the client uses another protocol; check its port and TLS setting")
	d.ingest.Record(err, func() ingest.Attempt { return ingest.Attempt{Client: ingest.Client{Addr: sockets.AddrPort(from)}} })
	d.warnings.Do(func() {
		d.o.Logger.Warn("the HTTP input rejects a client that uses another protocol; check its port and TLS setting",
			"from", from, "first_byte", fmt.Sprintf("%#02x", first))
	})
}

func (d *Door) figures() ingest.Figures {
	conns, _ := d.conns.Usage()
	return ingest.Figures{Sources: int64(conns), TurnedAway: d.foreign.Load(), Dropped: map[string]int64{}}
}

func (d *Door) serve(w http.ResponseWriter, r *http.Request) {
	d.partAtStop(w)
	if d.o.Core != nil {
		d.serveAtCore(w, r)
		return
	}
	r = d.withRelayTopic(r)
	if d.serveProbe(w, r) {
		return
	}
	d.mux.ServeHTTP(w, r)
	if r.Pattern == httpguard.UnknownPattern {
		d.record(r, invalid("nothing serves %.16s on this path; use POST /v1/topics/TOPIC/messages, or a path below /v1/topics/TOPIC/relay/; for a shipper with a fixed path, set relay_topic", r.Method))
	}
}

// partAtStop tells a client not to send another request over a connection that is about to end.
func (d *Door) partAtStop(w http.ResponseWriter) {
	if d.open.Err() != nil {
		w.Header().Set("Connection", "close")
	}
}

// untilStop returns a context that ends with a request, or when the stop begins.
func (d *Door) untilStop(r *http.Request) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(r.Context())
	forget := context.AfterFunc(d.open, cancel)
	return ctx, func() { forget(); cancel() }
}

// Run serves until ctx ends, with one goroutine for each listener and connection. It then takes
// no more connections and answers those that it has taken. It may be called once.
func (d *Door) Run(ctx context.Context) error {
	requests, interrupt := context.WithCancel(context.WithoutCancel(ctx))
	defer interrupt()
	hostsKey := "sidecar.inputs.http.allowed_hosts"
	if d.o.Core != nil {
		hostsKey = "http.allowed_hosts"
	}
	server := httpguard.NewServer(requests, httpguard.Options{
		Handler: httpguard.ApplyRule(d.ingest.OtherHosts(), http.HandlerFunc(d.serve), d.refuseOtherHost),
		Conns:   &d.conns, TLS: d.o.TLS, Timeout: patience, OnDenied: d.ingest.CountDenial, Logger: d.o.Logger,
		OnForeign: d.countForeign, Hosts: httpguard.Hosts{Allowed: d.o.AllowedHosts, Key: hostsKey},
	})
	group, ctx := errgroup.WithContext(ctx)
	d.open = ctx
	for _, l := range d.o.Listeners {
		group.Go(func() error { return server.Serve(ctx, l) })
	}
	err := group.Wait()
	d.finishRequests(interrupt)
	server.Close()
	await(lastWord, server.Idle)
	return err
}

// finishRequests waits for the responses that are due at a stop. Server.Shutdown would drop the requests
// that it has not read yet.
func (d *Door) finishRequests(interrupt func()) {
	await(d.o.Farewell, d.conns.Empty)
	finished := d.conns.Idle
	if d.o.Handover {
		if await(handoverGrace, d.conns.Idle); d.o.Unavailable != nil {
			interrupt()
			return
		}
		finished = d.conns.NoneActive
	}
	await(grace, finished)
	interrupt()
	await(lastWord, finished)
}

// await returns when the condition holds or the time is over. It polls, as it is only for a stop.
func await(limit time.Duration, condition func() bool) {
	for began := time.Now(); !condition() && time.Since(began) < limit; {
		time.Sleep(5 * time.Millisecond)
	}
}
