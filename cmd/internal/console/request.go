package console

import (
	"context"
	"encoding/json"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/cmd/internal/serving"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/observe/console/source"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/rights"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

const (
	statusWorkers = 8 // concurrent requests for node, overview, history and replicas
	edgeWorkers   = 8 // concurrent requests that call an edge
	storeWorkers  = 4 // concurrent other requests
	workerWait    = 5 * time.Second
	// responseTimeout bounds how long a client that reads or sends slowly occupies a worker.
	responseTimeout = 15 * time.Second
)

// A request is an API call of a visitor who has signed in.
type request struct {
	*http.Request
	params  url.Values
	visitor httpguard.Visitor
	access  *access.Control
}

// A handler returns the body of a response. It must not refer to mapped records.
type handler func(*request) (any, error)

// require returns an error unless the user may send the remoting request code about a topic and a group.
func (r *request) require(code protocol.RequestCode, topic, group string) error {
	if err := r.access.MayRequest(r.visitor.User, r.visitor.Addr.Addr(), code, topic, group); err != nil {
		return err
	}
	if needs, _ := rights.Of(code); needs.Changes() {
		return r.requireAccount()
	}
	return nil
}

// requireAccount returns an error if there is no authentication, and the visitor's account may not change things.
func (r *request) requireAccount() error {
	if err := r.access.MayChangeFrom(r.visitor.Conn); err != nil {
		return err
	}
	return nil
}

func (r *request) may(code protocol.RequestCode, topic, group string) bool {
	return r.require(code, topic, group) == nil
}

// requireStatus requires the right to read the node's statistics.
func (r *request) requireStatus() error { return r.require(protocol.GetBrokerRuntimeInfo, "", "") }

// requireMessages requires the right to read the messages of a topic.
func (r *request) requireMessages(topic string) error {
	if !r.may(protocol.ViewMessageByID, topic, "") {
		return errorf(http.StatusForbidden, "user %s may not read the topic %.255s: that needs the action Sub or Get on it", r.visitor.User, topic)
	}
	return nil
}

// permit decides on the single messages of a topic that the user may read.
func (r *request) permit() access.Permit {
	return r.access.PermitOf(r.visitor.User, r.visitor.Addr.Addr(), "")
}

// reader returns which messages the user may read.
func (r *request) reader() fleet.Reader {
	return fleet.Reader{
		All:   r.access.MayReadAll(r.visitor.User, r.visitor.Addr.Addr()),
		Topic: func(name string) bool { return r.may(protocol.ViewMessageByID, name, "") },
	}
}

// An exposure says whether a route shows messages.
type exposure int

const (
	noMessages    exposure = iota // the response passes through withholding
	showsMessages                 // the handler checks the right on each topic
)

// withholding returns a handler whose responses have no server's words, variable or login, unless the user may read all messages.
func (c *Console) withholding(h handler) handler {
	return func(r *request) (any, error) {
		body, err := h(r)
		if err != nil || r.reader().All {
			return body, err
		}
		text, err := json.Marshal(body)
		return json.RawMessage(redact.JSON(text, c.o.Values.Withhold)), err
	}
}

// workers bounds the requests that hold a response in memory.
type workers chan struct{}

func newWorkers(n int) workers { return make(workers, n) }

func (w workers) acquire(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, workerWait)
	defer cancel()
	select {
	case w <- struct{}{}:
		return nil
	case <-ctx.Done():
		return errorf(http.StatusTooManyRequests, "the console is busy with %d other requests; try again", cap(w))
	}
}

func (w workers) release() { <-w }

func (c *Console) route(pool workers, method, path string, shows exposure, h handler) {
	if shows == noMessages {
		h = c.withholding(h)
	}
	c.api.HandleFunc(apiPrefix+path, func(w http.ResponseWriter, r *http.Request) {
		params, err := c.checkRequest(w, r, method)
		if err == nil {
			err = pool.acquire(r.Context())
		}
		if err != nil {
			writeError(w, r, err)
			return
		}
		defer pool.release()
		conn := http.NewResponseController(w) // its errors mean that the client has gone
		if method == http.MethodPost {
			_ = conn.SetReadDeadline(time.Now().Add(responseTimeout))
		}
		body, err := h(&request{Request: r, params: params, visitor: httpguard.VisitorOf(r), access: c.o.Access})
		_ = conn.SetWriteDeadline(time.Now().Add(responseTimeout))
		switch file, isFile := body.(attachment); {
		case err != nil:
			writeError(w, r, err)
		case isFile:
			file.write(w)
		default:
			writeJSON(w, http.StatusOK, body)
		}
	})
}

// checkRequest returns the parameters of a request that has the right method. A change must come from the
// console's own origin as JSON, which no form can send and another site's script only after a preflight.
func (c *Console) checkRequest(w http.ResponseWriter, r *http.Request, method string) (url.Values, error) {
	if r.Method != method {
		return nil, wrongMethod(w, method)
	}
	if method == http.MethodPost {
		if c.ownSite.Check(r) != nil {
			return nil, errorf(http.StatusForbidden, "pages of other sites may not change anything")
		}
		if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); kind != "application/json" {
			return nil, errorf(http.StatusUnsupportedMediaType, "the content type must be application/json")
		}
	}
	params, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, errorf(http.StatusBadRequest, "cannot parse the query: %v", err)
	}
	return params, nil
}

// A store is what topics, messages and groups are read from.
type store struct {
	*query.Store
	routes *source.Routes // nil if nothing is forwarded
}

func (s store) lanes(topics []string) []routestatus.Lane {
	if s.routes == nil {
		return nil
	}
	return s.routes.Lanes(topics)
}

// orderingKey returns the name of the property that has the ordering keys of a topic.
func (s store) orderingKey(topic string) string {
	if s.routes == nil {
		return message.PropertyShardingKey
	}
	return s.routes.OrderingKey(topic)
}

func (c *Console) withStore(name string, h func(*request, store) (any, error)) handler {
	if name == sidecarStore {
		return c.withSidecar(func(r *request, s *source.Routes) (any, error) { return h(r, store{s.Store, s}) })
	}
	return withSlot(c, name, c.o.Broker, func(r *request, b serving.Broker) (any, error) {
		return h(r, store{b.Engine.Queries(), routesOf(b)})
	})
}

func (c *Console) withSidecar(h func(*request, *source.Routes) (any, error)) handler {
	return withSlot(c, sidecarStore, c.o.Sidecar, func(r *request, s serving.Sidecar) (any, error) { return h(r, s.Master.ConsoleSource()) })
}

// withForwarding is withSidecar, or on a node without a sidecar the same for the routes of its broker.
func (c *Console) withForwarding(h func(*request, *source.Routes) (any, error)) handler {
	if slices.Contains(c.o.Roles, sidecarStore) || !slices.Contains(c.o.Roles, brokerStore) {
		return c.withSidecar(h)
	}
	return withSlot(c, brokerStore, c.o.Broker, func(r *request, b serving.Broker) (any, error) {
		if b.Master == nil {
			return nil, c.unavailable(r, brokerStore)
		}
		routes := routesOf(b)
		if routes == nil {
			return nil, errorf(http.StatusNotFound, "this node has no sidecar, and its broker has no routes")
		}
		return h(r, routes)
	})
}

// routesOf returns nil unless the broker is a master that has or has had routes.
func routesOf(b serving.Broker) *source.Routes {
	if b.Router == nil {
		return nil
	}
	return b.Router.ConsoleSource()
}

// withSlot returns a handler that calls h with the part of a role, or says why there is none.
func withSlot[T any](c *Console, role string, slot *serving.Slot[T], h func(*request, T) (any, error)) handler {
	return func(r *request) (body any, err error) {
		if !slices.Contains(c.o.Roles, role) {
			return nil, errorf(http.StatusNotFound, "this node has no %s", role)
		}
		served := slot.Use(r.Context(), func(ctx context.Context, part T) {
			r.Request = r.WithContext(ctx)
			body, err = h(r, part)
		})
		if !served {
			return nil, c.unavailable(r, role)
		}
		return body, err
	}
}

// unavailable returns the error for a store that cannot be read. The reason may name other hosts, so it needs a right.
func (c *Console) unavailable(r *request, role string) error {
	if r.requireStatus() != nil {
		return errorf(http.StatusServiceUnavailable, "only a serving %s has this", role)
	}
	return errorf(http.StatusServiceUnavailable, "only a serving %s has this: %v", role, c.o.Unavailable(role))
}

func writeJSON(w http.ResponseWriter, code int, body any) {
	text, err := json.Marshal(body)
	if err != nil {
		writeJSON(w, http.StatusInternalServerError, Error{Error: "cannot encode the response: " + err.Error()})
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_, _ = w.Write(text) // fails when the client has gone
}
