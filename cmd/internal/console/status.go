package console

import (
	"cmp"
	"slices"

	"github.com/sluicemq/sluice/internal/observe/console/source"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/streams"
)

func (c *Console) node(r *request) (any, error) {
	n := Node{Version: c.o.Version, Host: c.o.Host, Roles: c.o.Roles, Stores: []string{}, User: c.userName(r.visitor), Pages: []string{"overview"}}
	for _, role := range []string{sidecarStore, brokerStore} {
		if slices.Contains(c.o.Roles, role) {
			n.Stores = append(n.Stores, role)
		}
	}
	if len(n.Stores) > 0 {
		n.Pages = append(n.Pages, "topics", "groups")
	}
	if slices.Contains(n.Stores, sidecarStore) || c.o.Summary().Forwarding() != nil {
		n.Pages = append(n.Pages, "dead-letters", "gaps")
	}
	if c.o.Replicated {
		n.Pages = append(n.Pages, "replicas")
	}
	if slices.Contains(n.Stores, brokerStore) {
		n.Pages = append(n.Pages, "edges")
	}
	return n, nil
}

func (c *Console) replicas(r *request) (any, error) {
	if err := r.require(protocol.GetBrokerHAStatus, "", ""); err != nil {
		return nil, err
	}
	return c.o.Replicas(), nil
}

func listGaps(r *request, s *source.Routes) (any, error) {
	p, err := r.listParams()
	// The records are also the messages of a topic.
	if err = cmp.Or(r.requireMessages(streams.GapTopic), err); err != nil {
		return nil, err
	}
	kept := s.Gaps()
	older := kept.Published
	for _, g := range kept.Gaps {
		if g.Number > 0 && g.Number <= kept.Published {
			older--
		}
	}
	gaps := slices.DeleteFunc(kept.Gaps, func(g streams.Gap) bool {
		return !p.matches(g.Stream, g.Topic, string(g.Cause), g.Upstream, g.Group, g.Input)
	})
	slices.Reverse(gaps)
	return Gaps{pageOf(p, gaps), older}, nil
}
