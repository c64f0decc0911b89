package broker

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// maxEdgeCalls bounds the calls of edges that read, and those that change, which run at once.
const maxEdgeCalls = 64

// managementHandlers serve requests 7316 to 7319 (docs/contributing/fleet-protocol.md, "Managing edges").
type managementHandlers struct {
	table  *fleet.Table
	access *access.Control
	own    fleet.Transport // see Options.CallRoutes
}

func (h managementHandlers) routes() remoting.Table {
	return remoting.Table{
		protocol.InspectEdge:  {Handler: h.call, Limit: maxEdgeCalls},
		protocol.ManageEdge:   {Handler: h.call, Limit: maxEdgeCalls},
		protocol.ListRollouts: {Handler: h.list, Limit: adminLimit},
		protocol.StartRollout: {Handler: h.start, Limit: adminLimit},
	}
}

// operatorOf names the sender of a request for the logs.
func operatorOf(c *remoting.Conn, req *protocol.Command) string {
	peer := edgePeer(c, req)
	return cmp.Or(peer.User, peer.Addr.String())
}

func (h managementHandlers) call(ctx context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	if len(req.Body) == 0 { // see fleet.Caller.Probe
		return handler.Success(), nil
	}
	call, err := fleet.ParseCall(req)
	if err != nil {
		return nil, err
	}
	// Only the signer is verified. Another master names the user for whom it asks.
	call.User = strings.TrimSuffix(operatorOf(c, req)+" for "+call.User, " for ")
	ctx, cancel := context.WithTimeout(ctx, call.Timeout)
	defer cancel()
	send := h.table.Call
	if call.Edge == "" {
		send = h.callOwn
		if call.Needs() == fleet.Manage {
			h.access.RecordRequest(c, req, "replay requested", "routes", fmt.Sprintf("%.200s", call.Body))
		}
	}
	r, err := fleet.Transport(send).For(readerOf(h.access, c, req))(ctx, call)
	if err == nil && r.Status == http.StatusOK && call.ShowsLetter() {
		err = h.mayReadLetter(c, req, r)
	}
	if err != nil {
		return nil, err
	}
	return r.Command(), nil
}

// callOwn is the transport to the broker's own routes.
func (h managementHandlers) callOwn(ctx context.Context, c fleet.Call) (fleet.Response, error) {
	switch {
	case !slices.Contains(fleet.BrokerRoutes, c.Path):
		return fleet.Refusal(http.StatusBadRequest, "the call needs an edge"), nil
	case h.own == nil:
		return fleet.Refusal(http.StatusNotFound, "this broker has no routes"), nil
	}
	return h.own(ctx, c)
}

// readerOf returns which messages the sender of a request may read.
func readerOf(users *access.Control, c *remoting.Conn, req *protocol.Command) fleet.Reader {
	peer := edgePeer(c, req)
	return fleet.Reader{
		All: users.MayReadAll(peer.User, peer.Addr),
		Topic: func(name string) bool {
			return users.MayRequest(peer.User, peer.Addr, protocol.ViewMessageByID, name, "") == nil
		},
	}
}

// withholdQuotes makes the routes of codes remove servers' words from their JSON, unless the user may read all messages.
func withholdQuotes(table remoting.Table, users *access.Control, codes ...protocol.RequestCode) {
	for _, code := range codes {
		route := table[code]
		serve := route.Handler
		route.Handler = func(ctx context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
			resp, err := serve(ctx, c, req)
			if err == nil && !readerOf(users, c, req).All {
				resp.Body = redact.JSON(resp.Body, fleet.WithholdQuotes)
			}
			return resp, err
		}
		table[code] = route
	}
}

// mayReadLetter requires the right on a dead letter's topic for its content.
func (h managementHandlers) mayReadLetter(c *remoting.Conn, req *protocol.Command, r fleet.Response) error {
	var letter struct {
		Topic string `json:"topic"`
	}
	if err := r.Decode(&letter); err != nil {
		return err
	}
	return h.access.MayRead(c, req, []byte(letter.Topic))
}

func (h managementHandlers) list(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	digest, _ := req.Fields.Get(fleet.FieldDigest)
	return protocol.NewJSONResponse(nil, new(h.table.Manager().List(string(digest))))
}

func (h managementHandlers) start(ctx context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	var r fleet.Rollout
	if err := json.Unmarshal(req.Body, &r); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "invalid roll-out: %v", err)
	}
	r.User = operatorOf(c, req)
	started, err := h.table.Manager().Start(ctx, r)
	if err != nil {
		return nil, err
	}
	action, detail := "roll-out started", fmt.Sprintf("edges %s", started.Edges)
	if started.Undoes != "" {
		action, detail = "roll-out taken back", fmt.Sprintf("undoes %s, %s", started.Undoes, detail)
	}
	if started.AllowDrop {
		detail = "may drop messages, " + detail
	}
	h.access.RecordRequest(c, req, action, string(started.Version), detail)
	return protocol.NewJSONResponse(nil, started)
}
