// Package console serves the web console: an embedded page, and the JSON API that it calls (types.go).
// See docs/operate.md.
//
// A request passes these steps:
//
//	security headers ─▶ who is it? (signin.go) ─▶ a free worker ─▶ rights ─▶ a Slot's store ─▶ encode ─▶ write
//
// A handler builds its whole response while it uses a store, and the response is written afterwards. So a slow
// client delays neither a role change nor a stop.
package console

import (
	"log/slog"
	"net/http"
	"strings"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/cmd/internal/serving"
	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/protocol"
)

// The values of STORE in a path, which are also the names of roles.
const (
	sidecarStore = "sidecar"
	brokerStore  = "broker"
)

// Options configure a Console. Its functions are called concurrently, and must not wait for a peer.
type Options struct {
	Version, Host string
	Cluster       string // the broker's
	Roles         []string
	Replicated    bool // a store is replicated, or the node is a controller
	Access        *access.Control
	Sidecar       *serving.Slot[serving.Sidecar] // the password list of its HTTP input applies too
	Broker        *serving.Slot[serving.Broker]
	Report        func() *monitor.Report // reads the node
	Summary       func() *monitor.Report // the same, but shared by concurrent requests
	Replicas      func() Replicas
	// Unavailable returns why the slot of a store is empty, or a standby has no list of edges.
	Unavailable func(store string) error
	Values      *redact.Values // withheld from users who may not read all messages; may be nil
	Logger      *slog.Logger
}

// A Console serves any number of listeners. Only its charts need Run.
type Console struct {
	o       Options
	api     http.ServeMux
	page    http.Handler
	ownSite http.CrossOriginProtection
	history history
}

// New returns a Console that shows the parts in the slots.
func New(o Options) *Console {
	c := &Console{o: o, page: assets()}
	// Status has its own workers, so that it is shown while the disk or a slave blocks the others.
	status, stores := newWorkers(statusWorkers), newWorkers(storeWorkers)
	edges := newWorkers(edgeWorkers) // so that slow edges delay no other page
	c.route(status, "GET", "node", noMessages, c.node)
	c.route(status, "GET", "overview", noMessages, c.overview)
	c.route(status, "GET", "replicas", noMessages, c.replicas)
	c.route(status, "GET", "history", noMessages, c.history.list)
	c.route(stores, "GET", "edges", noMessages, c.withEdges(listEdges))
	c.route(stores, "GET", "edge", noMessages, c.withEdges(showEdge))
	c.route(stores, "GET", "rollouts", noMessages, c.withEdges(listRollouts))
	c.route(stores, "GET", "commands", showsMessages, c.withCommands(protocol.ListCommands, showCommands))
	c.route(stores, "POST", "commands/send", showsMessages, c.sendCommand)
	c.route(edges, "GET", "edge/live", showsMessages, c.withEdge(showLiveEdge))
	c.route(edges, "POST", "edge/replay", noMessages, c.replayAtEdge)
	c.route(edges, "POST", "edge/dismiss", noMessages, c.withEdge(dismissAtEdge))
	c.route(stores, "GET", "gaps", noMessages, c.withForwarding(listGaps))
	c.route(stores, "GET", "dead-letters", showsMessages, c.withForwarding(listDeadLetters))
	c.route(stores, "GET", "dead-letters/{id}", showsMessages, c.withForwarding(showDeadLetter))
	c.route(stores, "GET", "dead-letters/{id}/body", showsMessages, c.withForwarding(downloadDeadLetter))
	c.route(stores, "POST", "dead-letters/replay", showsMessages, c.changeDeadLetters("replay", replayDeadLetters))
	c.route(stores, "POST", "dead-letters/drop", showsMessages, c.changeDeadLetters("drop", dropDeadLetters))
	for _, name := range []string{sidecarStore, brokerStore} {
		c.route(stores, "GET", name+"/topics", noMessages, c.withStore(name, listTopics))
		c.route(stores, "GET", name+"/topics/{topic}", noMessages, c.withStore(name, showTopic))
		c.route(stores, "GET", name+"/topics/{topic}/messages", showsMessages, c.withStore(name, listMessages))
		c.route(stores, "GET", name+"/topics/{topic}/messages/{queue}/{offset}", showsMessages, c.withStore(name, withMessage(showMessage)))
		c.route(stores, "GET", name+"/topics/{topic}/messages/{queue}/{offset}/body", showsMessages, c.withStore(name, withMessage(downloadMessage)))
		c.route(stores, "GET", name+"/messages", showsMessages, c.withStore(name, searchAllTopics))
		c.route(stores, "GET", name+"/groups", noMessages, c.withStore(name, listGroups))
		c.route(stores, "GET", name+"/groups/{group}", noMessages, c.withStore(name, showGroup))
	}
	c.api.HandleFunc(apiPrefix, func(w http.ResponseWriter, r *http.Request) {
		writeError(w, r, errorf(http.StatusNotFound, "the console has no path %.255q", r.URL.Path))
	})
	return c
}

// A Listener describes the server on which a Console is mounted.
type Listener struct {
	Hosts httpguard.Hosts
	// IsInput is true for the sidecar's HTTP input. On another listener, the input's password list applies only
	// while access.authentication is off.
	IsInput bool
}

const (
	apiPrefix = "/console/api/"

	contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; font-src 'self'; " +
		"connect-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"
)

// Handler returns the handler for the pattern /console/ of an httpguard.Server.
func (c *Console) Handler(l Listener) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		setSecurityHeaders(w.Header())
		visitor := httpguard.VisitorOf(r)
		switch err := c.signIn(l, r, visitor); {
		case err != nil:
			writeError(w, r, err)
		case strings.HasPrefix(r.URL.Path, apiPrefix):
			c.api.ServeHTTP(w, r)
		case r.Method != http.MethodGet && r.Method != http.MethodHead:
			writeError(w, r, wrongMethod(w, http.MethodGet))
		default:
			w.Header().Set("Cache-Control", "no-cache") // an upgrade changes the files
			c.page.ServeHTTP(w, r)
		}
	})
}

func setSecurityHeaders(h http.Header) {
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
}
