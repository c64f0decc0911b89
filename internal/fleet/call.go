package fleet

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// A Mode is what an edge allows its core: the value of sidecar.remote.
type Mode string

// The modes.
const (
	Off    Mode = "off"
	Read   Mode = "read"
	Manage Mode = "manage"
)

// The control routes that only the core calls.
const (
	ConfigRoute      = "/v1/config"
	LogRoute         = "/v1/log"
	OverlayRoute     = "/v1/overlay"
	OverlayDiffRoute = "/v1/overlay/diff"
)

// remoteRoutes has the patterns of all control routes that a core may call, by the mode that they need.
var remoteRoutes = map[Mode][]string{
	Read: {
		"GET /v1/status", "GET /v1/gaps", "GET /v1/upstreams", "GET /v1/dlq/*", "POST /v1/dlq/list", "POST " + reconcileRoute,
		"GET " + ConfigRoute, "GET " + LogRoute, "GET " + OverlayRoute, "POST " + OverlayDiffRoute,
	},
	Manage: {"POST /v1/status/dismiss", "POST /v1/dlq/replay", "POST /v1/dlq/drop", "POST /v1/upstreams/*", "POST " + OverlayRoute},
}

const reconcileRoute = "/v1/reconcile"

// BrokerRoutes are the control routes of a broker that a call without an edge may have. A core's work on a period
// takes all of its broker groups.
var BrokerRoutes = []string{reconcileRoute, "/v1/upstreams/replay"}

const (
	// MaxResponse bounds the JSON of an edge's response, and MaxPackedResponse what is left of it on the link.
	MaxResponse, MaxPackedResponse = 16 << 20, 1 << 20

	maxCallBytes       = 1 << 20
	defaultCallTimeout = 10 * time.Minute
	maxCallTimeout     = 24 * time.Hour
	responseCoding     = message.Compressed | message.CompressionZlib

	// statusOffline is a broker's response for an edge that it cannot reach. No control route uses it.
	statusOffline = http.StatusMisdirectedRequest
)

// A Call is a request to the control API of an edge: the body of protocol.InspectEdge and protocol.ManageEdge.
type Call struct {
	Edge    string          `json:"edge"` // empty: the routes of the broker that gets the call; see BrokerRoutes
	Method  string          `json:"method"`
	Path    string          `json:"path"` // with its query
	Body    json.RawMessage `json:"body,omitempty"`
	User    string          `json:"user,omitempty"` // for the logs
	Timeout time.Duration   `json:"timeout_ns"`
	Relayed bool            `json:"relayed,omitempty"` // by another master, which asks the others itself
	// ReadsAll means that the user may read all messages. Otherwise the edge replaces its variables and logins in the response.
	ReadsAll bool `json:"reads_all,omitempty"`
}

// Needs returns the least mode that allows the call, or "" if none does.
func (c *Call) Needs() Mode {
	route, _, _ := strings.Cut(c.Path, "?")
	for mode, patterns := range remoteRoutes {
		if matchesAny(patterns, c.Method+" "+route) && path.Clean(route) == route {
			return mode
		}
	}
	return ""
}

// Code returns the request that carries the call. The right that a user needs for that request applies.
func (c *Call) Code() protocol.RequestCode {
	if c.Needs() == Read {
		return protocol.InspectEdge
	}
	return protocol.ManageEdge
}

// ParseCall decodes a request. It fails unless the route may be called remotely, and with that request code.
func ParseCall(req *protocol.Command) (c Call, err error) {
	if len(req.Body) > maxCallBytes {
		return c, protocol.Errorf(protocol.InvalidParameter, "a call of an edge has at most %d bytes", maxCallBytes)
	}
	if err := json.Unmarshal(req.Body, &c); err != nil {
		return c, protocol.Errorf(protocol.InvalidParameter, "invalid call of an edge: %v", err)
	}
	if c.Needs() == "" || c.Code() != req.RequestCode() {
		return c, protocol.Errorf(protocol.InvalidParameter, "%v cannot call %.100q", req.RequestCode(), c.Method+" "+c.Path)
	}
	c.Timeout = min(c.Timeout, maxCallTimeout)
	return c, nil
}

// A Response is the outcome of a Call. On the wire it is the status in two bytes, and then the body.
type Response struct {
	Status int    // of HTTP
	Packed []byte // compressed JSON
}

// NewResponse compresses the JSON of a control route.
func NewResponse(status int, body []byte) Response {
	packed, _ := message.Compress(message.CompressionZlib, body) // it writes to memory
	return Response{status, packed}
}

// Refusal returns the response with which a control route reports an error.
func Refusal(status int, format string, args ...any) Response {
	body, _ := json.Marshal(control.Error{Text: fmt.Sprintf(format, args...)}) // a string cannot fail
	return NewResponse(status, body)
}

// Command returns the response's frame.
func (r Response) Command() *protocol.Command {
	return protocol.NewResponse(protocol.Success, "", nil, append([]byte{byte(r.Status >> 8), byte(r.Status)}, r.Packed...))
}

// Decode stores the body in out, which may be nil. A refusal is a *control.Error, as over the control socket.
func (r Response) Decode(out any) error {
	body, err := message.Decompress(responseCoding, r.Packed, MaxResponse)
	if err == nil && r.Status != http.StatusOK {
		refusal := &control.Error{Status: r.Status}
		if json.Unmarshal(body, refusal) != nil {
			refusal.Text = string(bytes.TrimSpace(body))
		}
		return refusal
	}
	if err == nil && out != nil {
		err = json.Unmarshal(body, out)
	}
	if err != nil {
		return fmt.Errorf("cannot read the edge's response: %w", err)
	}
	return nil
}

// IsOffline reports whether a call has failed before it was sent, because no master reaches the edge.
func IsOffline(err error) bool {
	refusal, ok := errors.AsType[*control.Error](err)
	return ok && refusal.Status == statusOffline
}

// A Transport takes a call to its edge.
type Transport func(ctx context.Context, c Call) (Response, error)

// Do sends in as the call's body, and decodes the response into out. Either may be nil.
func (send Transport) Do(ctx context.Context, c Call, in, out any) (err error) {
	if in != nil {
		if c.Body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	r, err := send(ctx, c)
	if err != nil {
		return err
	}
	return r.Decode(out)
}

// Send is the Transport through a broker, or over an edge's own connection. It passes on the deadline of ctx.
func (call Caller) Send(ctx context.Context, c Call) (Response, error) {
	c.Timeout = defaultCallTimeout
	if deadline, ok := ctx.Deadline(); ok {
		c.Timeout = time.Until(deadline)
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	body, err := json.Marshal(c)
	if err == nil {
		body, err = call.bodyOf(ctx, protocol.NewRequest(c.Code(), nil, body))
	}
	if err != nil {
		return Response{}, err
	}
	if len(body) < 2 || len(body)-2 > MaxPackedResponse {
		return Response{}, fmt.Errorf("invalid response of %d bytes", len(body))
	}
	return Response{int(body[0])<<8 | int(body[1]), body[2:]}, nil
}

// An Agent is the side of an edge that its core manages. It is safe for concurrent use.
type Agent interface {
	// State returns what the edge's reports say about it. It never waits.
	State() (Mode, Config)
	// Serve executes a call that has passed ParseCall.
	Serve(ctx context.Context, c Call) Response
}
