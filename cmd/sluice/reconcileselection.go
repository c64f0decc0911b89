package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/upstream"
	"github.com/sluicemq/sluice/upstream/edge"
)

// edgesAtOnce bounds the edges that are compared at the same time. Each has the core read its topics.
const edgesAtOnce = 2

// reconcileSelection compares a selection at one sidecar, or on the whole way through a core.
func reconcileSelection(cmd *cobra.Command, ctl *controlFlags, ask upstream.ReconcileRequest) (*proof, error) {
	p := &proof{Selection: ask.Selection, Legs: []hostLeg{}}
	var err error
	if ctl.atCore(cmd.Context()) {
		err = ctl.withCore(func(ctx context.Context, c *client.Client) error { return p.askFleet(ctx, cmd, c, ask) })
	} else {
		var r upstream.Reconciliation
		err = ctl.call(cmd.Context(), http.MethodPost, "/v1/reconcile", ask, &r)
		p.add(r.Edge, edgeOf(cmd) != nil, r.Legs)
	}
	switch {
	case isUsage(err), cmd.Context().Err() != nil:
		return nil, err
	case err != nil:
		p.Problems = append(p.Problems, err.Error())
	case len(p.Legs)+len(p.Problems) == 0:
		p.Problems = append(p.Problems, "no route has that upstream and topic; 'sluice status' shows the routes")
	}
	return p, nil
}

// askFleet asks the edges, and then the brokers. In that order, a message that moves meanwhile is seen by both or is pending.
func (p *proof) askFleet(ctx context.Context, cmd *cobra.Command, c *client.Client, ask upstream.ReconcileRequest) error {
	sites := []string{ask.Origin}
	if ask.Origin == "" {
		listed, _, err := listEdges(ctx, c, &where{})
		if err != nil {
			return err
		}
		sites = nil
		for _, e := range slices.DeleteFunc(listed, func(e fleet.Edge) bool { return e.Revoked }) {
			sites = append(sites, e.ID)
		}
		slices.Sort(sites)
	}
	failures := p.askEdges(ctx, cmd, c, sites, ask)

	var brokers []string
	edgeLegs := len(p.Legs)
	err := callBrokers(ctx, c, "/v1/reconcile", ask, func(r upstream.Reconciliation, err error) error {
		brokers = append(brokers, r.Edge)
		p.add(coreHost, false, r.Legs)
		return err
	})
	if ask.Upstream != "" && len(p.Legs) == edgeLegs && err == nil {
		return usagef("the core has no route with that upstream and topic; 'sluice status' shows the routes")
	}
	for _, site := range sites {
		if failures[site] != nil && !slices.Contains(brokers, site) { // a broker is the origin of its own producers' messages
			p.Problems = append(p.Problems, fmt.Sprintf("edge %s cannot be asked: %v", site, failures[site]))
		}
	}
	for _, l := range p.Legs[edgeLegs:] {
		if l.Origin != "" && failures[l.Origin] == nil && !slices.Contains(brokers, l.Origin) {
			p.checkCoverage(&l, slices.Contains(sites, l.Origin))
		}
	}
	return err
}

// askEdges compares each site with the core, and returns why some could not be asked.
func (p *proof) askEdges(ctx context.Context, cmd *cobra.Command, c *client.Client, sites []string, ask upstream.ReconcileRequest) map[string]error {
	ask = upstream.ReconcileRequest{Topic: ask.Topic, Selection: ask.Selection, ToCore: true}
	ask.Origin = "" // an edge also answers for the messages that it has relayed
	failures := map[string]error{}
	var mu sync.Mutex
	var group errgroup.Group
	group.SetLimit(edgesAtOnce)
	for _, site := range sites {
		group.Go(func() error {
			var r upstream.Reconciliation
			err := (&remoteEdge{id: site, client: c, verbatim: true}).call(ctx, http.MethodPost, "/v1/reconcile", ask, &r)
			if refusal, ok := errors.AsType[*control.Error](err); ok && refusal.Status == http.StatusBadRequest {
				err = errors.New("it is too old for a selection; upgrade it")
			}
			mu.Lock()
			defer mu.Unlock()
			failures[site] = err
			p.add(site, true, r.Legs)
			if len(sites) > 1 {
				_, _ = fmt.Fprintf(cmd.ErrOrStderr(), "%d of %d edges asked: %s\n", len(failures), len(sites), printable(site))
			}
			return nil
		})
	}
	_ = group.Wait() // no function fails
	slices.SortStableFunc(p.Legs, func(a, b hostLeg) int { return cmp.Compare(a.Host, b.Host) })
	return failures
}

// checkCoverage reports it if the core has messages of an origin that no edge has answered for. Others like them may be lost.
func (p *proof) checkCoverage(atCore *hostLeg, asked bool) {
	if !asked {
		p.problemOnce(fmt.Sprintf("edge %s cannot be asked: the core does not list it, or has revoked it", atCore.Origin))
		return
	}
	var known int64
	for _, l := range p.Legs {
		if l.Remote && l.Host == atCore.Origin && l.UpstreamTopic == atCore.Topic {
			if len(l.Problems) > 0 {
				return
			}
			known += l.Count(func(edge.Verdict) bool { return true })
		}
	}
	// The core's log can have a filtered message several times.
	if found := atCore.Count(func(v edge.Verdict) bool { return v != edge.Doubled && v != edge.Filtered }); found > known {
		p.problemOnce(fmt.Sprintf("edge %s knows %d of the %d messages that the core has in %s; its store was replaced or restored, or the period is not over",
			atCore.Origin, known, found, atCore.Topic))
	}
}

func (p *proof) problemOnce(problem string) {
	if !slices.Contains(p.Problems, problem) {
		p.Problems = append(p.Problems, problem)
	}
}
