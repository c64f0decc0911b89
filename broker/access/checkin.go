package access

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/remoting"
)

// A placement is what the check-ins say about an enrollment. None of it decides who gets in.
type placement struct {
	Mark      string      `json:"mark,omitempty"`
	Successor bool        `json:"successor,omitempty"` // it began without a store, on a host that had one
	Swap      enroll.Swap `json:"swap,omitzero"`       // that the edge has yet to save
}

// checkIns keeps the placements in a master's table.
type checkIns struct{ *Control }

// checkIn notes where an edge runs, and returns what it has to report.
func (c checkIns) checkIn(ctx context.Context, id *enroll.Identity, in *enroll.CheckIn) (enroll.Swap, error) {
	row := c.edges.Load().View().Get(id.Edge)
	own := row.find(id)
	if own == nil || !counts(row.verify(id)) || own.Place == (placement{Mark: in.Mark}) {
		return enroll.Swap{}, nil
	}
	if own.Place.Mark != in.Mark && len(c.connsOf(id.Edge, own.ID)) > 0 { // this one may be a clone
		return enroll.Swap{}, nil
	}
	var replaced string
	if first := in.Empty && own.Place.Mark == ""; first || own.Place.Successor {
		var err error
		replaced, err = c.displace(ctx, id, in.Mark, first)
		if err != nil {
			return enroll.Swap{}, err
		}
	}
	return c.changePlace(id.Edge, *own, func(p *placement) {
		if p.Swap == in.Saved {
			p.Swap = enroll.Swap{}
		}
		p.Mark, p.Successor, p.Swap.Replaced = in.Mark, p.Successor || replaced != "", cmp.Or(replaced, p.Swap.Replaced)
	}).Swap, nil
}

// explainDenial notes a sidecar that cannot join but accepts messages into a new store, and adds that to its refusal.
func (c checkIns) explainDenial(ctx context.Context, req *enroll.Request, verdict error) error {
	refusal, refused := errors.AsType[*enroll.Refusal](verdict)
	if !refused || req.CheckIn == nil || !req.CheckIn.Empty {
		return verdict
	}
	former, err := c.displace(ctx, &req.Identity, req.CheckIn.Mark, true)
	if err != nil || former == "" {
		return verdict
	}
	return refusal.Reason.Refusef("%s; edge %s has joined with another store, so check that this host's data disk is mounted, "+
		"and admit it with a new --id if that store will return", refusal.Detail, former)
}

// displace leaves a report for each earlier enrollment of a host, and returns the edge id of the newest, or "". Unless
// first is set, only those count that have run since their last report. One that is running is on another host.
func (c checkIns) displace(ctx context.Context, id *enroll.Identity, mark string, first bool) (former string, err error) {
	var newest int64
	for edge, row := range c.edges.Load().View().All() {
		for _, e := range row.hosts() {
			sameHost := e.Place.Mark == mark && (!e.Revoked || edge == id.Edge) || edge == id.Edge && e.Token == id.Token
			noted := e.Place.Swap.Hidden != ""
			if !sameHost || e.ID == id.Enrollment || e.Joined > id.Joined || noted && !first {
				continue
			}
			if !noted {
				live, err := c.edgeConns.probe(ctx, edge, c.connsOf(edge, e.ID), false)
				if err != nil {
					return "", err
				}
				if live {
					continue
				}
				c.changePlace(edge, e, func(p *placement) { p.Swap.Hidden = id.Edge })
			}
			if e.Joined >= newest {
				former, newest = edge, e.Joined
			}
		}
	}
	return former, nil
}

func (c checkIns) connsOf(edge, enrollment string) []*remoting.Conn {
	return c.edgeConns.matching(edge, func(id *enroll.Identity) bool { return id.Enrollment == enrollment })
}

// changePlace edits a host's placement, and returns the result. A failure keeps no edge from forwarding.
func (c checkIns) changePlace(edge string, host enrollment, edit func(*placement)) (result placement) {
	err := c.changeEdge(edge, func(now *edgeView) (edgeChanges, error) {
		i := slices.IndexFunc(now.Get(edge).hosts(), host.sameHost)
		if i < 0 {
			return nil, nil
		}
		row := *now.Get(edge)
		row.Hosts = slices.Clone(row.Hosts)
		edit(&row.Hosts[i].Place)
		result = row.Hosts[i].Place
		return edgeChanges{edge: &row}, nil
	})
	if err != nil {
		c.o.Logger.Warn("cannot record where an edge runs; a start without its disk may go unreported", "edge", edge, "err", err)
	}
	return result
}

// FormerGroups returns the names that the group of an edge's downlink had under the earlier ids of its host.
func FormerGroups(conn *remoting.Conn, group string) (groups []string) {
	id := EdgeOf(conn)
	if id == nil {
		return nil
	}
	table := conn.Guard().(*guard).control.edges.Load().View()
	own := table.Get(id.Edge).find(id)
	name, owned := strings.CutPrefix(group, groupPrefix+undotted(id.Edge)+"-")
	if own == nil || !own.Place.Successor || !owned {
		return nil
	}
	if identity.DownlinkGroup(id.Edge, name) != group {
		name = name[:max(len(name)-checksumLen, 0)]
	}
	for edge, row := range table.All() {
		if slices.ContainsFunc(row.hosts(), func(e enrollment) bool { return e.Place.Mark == own.Place.Mark }) {
			groups = append(groups, identity.DownlinkGroup(edge, name))
		}
	}
	return groups
}
