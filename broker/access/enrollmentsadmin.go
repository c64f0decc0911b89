package access

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/remoting"
)

// EnrollmentRoutes are the requests with which gateways and operators use a master's table of enrollments.
func (c *Control) EnrollmentRoutes() remoting.Table {
	return remoting.Table{
		protocol.EnrollEdge:        {Handler: c.enrollEdge, Limit: 4096}, // a fleet can start at one moment
		protocol.RevokeEdge:        {Handler: c.revokeEdge, Limit: 16},
		protocol.UpdateEdges:       {Handler: fleetAccess{c}.updateEdges, Limit: 16},
		protocol.ListOutdatedEdges: {Handler: c.listOutdatedEdges, Limit: 4},
	}
}

func (c *Control) enrollEdge(ctx context.Context, _ *remoting.Conn, cmd *protocol.Command) (*protocol.Command, error) {
	var req enroll.Request
	id := &req.Identity
	err := json.Unmarshal(cmd.Body, &req)
	if err == nil {
		err = cargo.CheckEdge(id.Edge)
	}
	if err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	if req.Claim != "" {
		run, err := c.claim(ctx, &req)
		if err != nil {
			return nil, err
		}
		return protocol.NewResponse(protocol.Success, "", nil, []byte(run)), nil
	}
	if req.CheckIn != nil && req.Uses == 0 {
		swap, err := checkIns{c}.checkIn(ctx, id, req.CheckIn)
		if err != nil {
			return nil, err
		}
		return protocol.NewJSONResponse(nil, &swap)
	}
	if req.Check {
		err = checkIns{c}.explainDenial(ctx, &req, c.checkEnrollment(ctx, &req))
	} else {
		err = c.changeEdge(id.Edge, func(now *edgeView) (edgeChanges, error) { return record(now, &req) })
	}
	switch {
	case enroll.ReasonOf(err) != "":
		return nil, refuse("%v", err)
	case err != nil:
		return nil, err
	case req.Uses > 0 && !req.Check:
		c.o.Logger.Info("edge joined", "edge", id.Edge)
		if list := c.edgeList.Load(); list != nil {
			list.Accept(id.Key, id.Edge)
		}
	}
	return handler.Success(), nil
}

func (c *Control) checkEnrollment(ctx context.Context, req *enroll.Request) error {
	change, err := record(c.edges.Load().View(), req)
	if err != nil || len(change) == 0 || req.Replaces == "" {
		return err
	}
	inUse, err := c.inUse(ctx, &req.Identity)
	if inUse {
		return enroll.InUse(req.Identity.Edge)
	}
	return err
}

func (c *Control) revokeEdge(_ context.Context, conn *remoting.Conn, cmd *protocol.Command) (*protocol.Command, error) {
	var r enroll.Revocation
	if err := json.Unmarshal(cmd.Body, &r); err != nil || checkText(r.Token) != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "the body names no edge or token")
	}
	result := enroll.Revoked{Shared: true}
	for _, r := range withRescues(c.edges.Load().View(), r) {
		err := c.changeEdge(r.Edge, func(now *edgeView) (edgeChanges, error) {
			change := revoke(now, r)
			result.Found = result.Found || len(change) > 0
			return change, nil
		})
		if err != nil {
			return nil, err
		}
	}
	if result.Found {
		c.o.Logger.Info("revoked", "edge", r.Edge, "token", r.Token, "from", conn.RemoteAddr())
	}
	return protocol.NewJSONResponse(nil, &result)
}

// changeEdge returns when a change is durable, and the edge has no connection that it ends.
func (c *Control) changeEdge(edge string, edit func(*edgeView) (edgeChanges, error)) error {
	c.configuring.RLock()
	defer c.configuring.RUnlock()
	table := c.edges.Load()
	if table.readOnly {
		return errReadOnly
	}
	defer c.disconnect(edge)
	return table.Change(func(now *edgeView) (edgeChanges, error) {
		change, err := edit(now)
		for name, row := range change {
			old := now.Get(name)
			change[name] = stamped(old, row, c.o.Now().UnixMilli())
			if sameRow(old, change[name]) {
				delete(change, name)
			}
		}
		return change, err
	})
}

func (c *Control) listOutdatedEdges(_ context.Context, _ *remoting.Conn, cmd *protocol.Command) (*protocol.Command, error) {
	const listed = 10
	outdated := func(e enrollment) bool { return !e.Revoked && string(e.Authority) != string(cmd.Body) }
	moved := func(e enrollment) bool { return e.Shared && !e.Revoked && !outdated(e) }
	var edges []string
	for edge, row := range c.edges.Load().View().All() {
		if slices.ContainsFunc(row.hosts(), outdated) && !slices.ContainsFunc(row.hosts(), moved) {
			edges = append(edges, edge)
		}
	}
	slices.Sort(edges)
	return protocol.NewJSONResponse(nil, &enroll.Outdated{Count: len(edges), Edges: edges[:min(len(edges), listed)]})
}
