package access

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/sluicemq/sluice/internal/fleet"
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
		err = c.recordCertificate(&req)
	}
	switch {
	case enroll.ReasonOf(err) != "":
		return nil, refuse("%v", err)
	case err != nil:
		return nil, err
	case req.Uses > 0 && !req.Check:
		if list := c.edgeList.Load(); list != nil {
			list.Accept(id.Key, id.Edge)
		}
	}
	return handler.Success(), nil
}

// recordCertificate saves a join or a renewal. The user of a join is its token, whose maker has an entry of its own.
func (c *Control) recordCertificate(req *enroll.Request) error {
	id, a := &req.Identity, fleetAccess{c}
	before := a.rightsOf(id.Edge)
	changed, err := c.tryChangeEdge(id.Edge, func(now *edgeView) (edgeChanges, error) { return record(now, req) })
	if changed && req.Uses > 0 {
		c.Record(fleet.AuditEntry{User: "(token " + id.Token + ")", Action: "edge joined", Object: id.Edge, Detail: a.rightsChange(id.Edge, before)})
	}
	return err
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
		changed, err := c.tryChangeEdge(r.Edge, func(now *edgeView) (edgeChanges, error) {
			change := revoke(now, r)
			result.Found = result.Found || len(change) > 0
			return change, nil
		})
		switch {
		case err != nil:
			return nil, err
		case changed && r.Token != "":
			c.RecordRequest(conn, cmd, "token revoked", r.Token, "")
		case changed:
			c.RecordRequest(conn, cmd, "edge revoked", r.Edge, "")
		}
	}
	return protocol.NewJSONResponse(nil, &result)
}

// changeEdge returns when a change is durable, and the edge has no connection that it ends.
func (c *Control) changeEdge(edge string, edit func(*edgeView) (edgeChanges, error)) error {
	_, err := c.tryChangeEdge(edge, edit)
	return err
}

// tryChangeEdge is changeEdge, and also reports whether a row has changed.
func (c *Control) tryChangeEdge(edge string, edit func(*edgeView) (edgeChanges, error)) (changed bool, err error) {
	c.configuring.RLock()
	defer c.configuring.RUnlock()
	table := c.edges.Load()
	if table.readOnly {
		return false, errReadOnly
	}
	defer c.disconnect(edge)
	err = table.Change(func(now *edgeView) (edgeChanges, error) {
		change, err := edit(now)
		for name, row := range change {
			old := now.Get(name)
			change[name] = stamped(old, row, c.o.Now().UnixMilli())
			if sameRow(old, change[name]) {
				delete(change, name)
			}
		}
		changed = len(change) > 0
		return change, err
	})
	return changed && err == nil, err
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
