package broker

import (
	"context"
	"strings"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/internal/admin"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// Edges returns the table of the sidecars that forward to this broker. It stays empty in a sidecar's engine.
func (b *Broker) Edges() *fleet.Table { return b.edges }

// edgePeer returns the sender of an edge's request. With authentication, the guard has verified the user.
func edgePeer(c *remoting.Conn, req *protocol.Command) fleet.Peer {
	const maxUserBytes = 255 // no verified name is longer
	user, _ := req.Fields.Get(signature.AccessKey)
	return fleet.Peer{Addr: c.RemoteAddr().Addr(), User: strings.ToValidUTF8(string(user[:min(len(user), maxUserBytes)]), "?")}
}

// hostID returns the id under which the sender of a request is listed and looks for its clones. A rescued disk has
// its own, so that it does not pass for its replacement.
func hostID(c *remoting.Conn, claimed string) string {
	if id := access.EdgeOf(c); id != nil {
		return id.Edge
	}
	return claimed
}

// limiterOf returns the limiter of an enrolled edge's connection, and nil for any other.
func limiterOf(table *fleet.Table, c *remoting.Conn) *fleet.Limiter {
	if id := access.EdgeOf(c); id != nil {
		return table.Limiter(id.Edge)
	}
	return nil
}

// edgeHandlers serve requests 7304 to 7306 (docs/contributing/fleet-protocol.md, "Edge reports").
type edgeHandlers struct {
	table  *fleet.Table
	spool  *spool.Spool // nil where only the codes of the routes are needed
	access *access.Control
	groups *admin.Groups
}

func (h edgeHandlers) routes() remoting.Table {
	return remoting.Table{
		protocol.ReportEdge: {Handler: h.report, Inline: true},
		protocol.ListEdges:  {Handler: h.list, Limit: 4},
		protocol.ForgetEdge: {Handler: h.forget, Limit: adminLimit},
	}
}

func (h edgeHandlers) report(_ context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	topic, _ := req.Fields.Get(fleet.FieldTopic)
	report, err := fleet.ParseReport(req.Body)
	if err == nil {
		err = message.ValidateTopic(string(topic))
	}
	if err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	report.Edge = hostID(c, report.Edge)
	// NoPermission would make the edge try its other topics.
	if err := h.table.Report(report, edgePeer(c, req)); err != nil {
		return nil, protocol.Errorf(protocol.SystemError, "%v", err)
	}
	if report.TooOld {
		h.table.RefuseBatches(c.Context(), report.Edge, edgePeer(c, req))
		return nil, protocol.Errorf(protocol.SystemError, "%v", fleet.ErrTooOld) // the edge's status shows a remark with this code
	}
	resp := handler.Success()
	resp.Body = fleet.TellTime(h.spool.Clock())
	return limiterOf(h.table, c).Announce(resp), nil
}

func (h edgeHandlers) list(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	after, _ := req.Fields.Get(fleet.FieldAfter)
	return protocol.NewJSONResponse(nil, new(fleet.PageAfter(fleet.Select(h.table.List(), req.Body), string(after))))
}

func (h edgeHandlers) forget(ctx context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	id, _ := req.Fields.Get(fleet.FieldEdge)
	if h.access.Revoked(string(id)) { // first, because a forgotten id may lose groups to a longer one
		if err := h.groups.DeleteOfEdge(ctx, func(group string) bool { return h.access.GroupOwner(group) == string(id) }); err != nil {
			return nil, storeError(err)
		}
	}
	found, err := h.table.Forget(string(id))
	if found { // it has left the list even if that is not saved yet
		h.access.RecordRequest(c, req, "edge forgotten", string(id), "")
	}
	if err != nil {
		return nil, storeError(err)
	}
	return protocol.NewJSONResponse(nil, &fleet.Forgotten{Found: found})
}
