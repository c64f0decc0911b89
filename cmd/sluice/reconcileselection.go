package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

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
		p.Problems = append(p.Problems, "no route has that upstream and topic; at a core, --topic takes the core's name for it")
	}
	return p, nil
}

// askFleet asks the edges, and then the brokers. In that order, a message that moves meanwhile is seen by both or is pending.
func (p *proof) askFleet(ctx context.Context, cmd *cobra.Command, c *client.Client, ask upstream.ReconcileRequest) error {
	listed, responded, err := listEdges(ctx, c, &where{})
	if responded == 0 { // callBrokers reports a part that has failed
		return err
	}
	var sites []string
	for _, e := range fleet.Triage(listed) {
		if e.ID == ask.Origin || ask.Origin == "" && !e.Revoked {
			sites = append(sites, e.ID)
			p.checkHistory(&e)
		}
	}
	slices.Sort(sites)
	if len(sites) == 0 && ask.Origin != "" {
		sites = []string{ask.Origin}
	}
	failures := p.askEdges(ctx, cmd, c, sites, ask)

	var brokers []string
	edgeLegs := len(p.Legs)
	err = callBrokers(ctx, c, "/v1/reconcile", ask, func(r upstream.Reconciliation, err error) error {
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
	for _, l := range p.Legs[:edgeLegs] {
		routed := slices.ContainsFunc(p.Legs[edgeLegs:], func(o hostLeg) bool { return o.Topic == l.UpstreamTopic })
		if !routed && err == nil && !slices.Contains(p.Unrouted, l.UpstreamTopic) {
			p.Unrouted = append(p.Unrouted, l.UpstreamTopic)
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

// checkHistory reports what the core knows against an edge's own account of a period.
func (p *proof) checkHistory(e *fleet.Assessment) {
	if !p.HasPeriod() {
		return
	}
	if e.RollbackAge > 0 && time.Since(p.Since) > e.RollbackAge {
		p.Problems = append(p.Problems, fmt.Sprintf("edge %s was found rolled back %s ago, and may have lost unsent messages", e.ID, fleet.FormatAge(e.RollbackAge)))
	}
	for _, problem := range e.Problems {
		if slices.Contains([]string{"store-replaced", "clock-wrong", "timestamps-wrong"}, problem.Code) {
			p.Problems = append(p.Problems, fmt.Sprintf("edge %s reports %s, so it may not know all messages of the period; see 'sluice edge status %[1]s'", e.ID, problem.Code))
		}
	}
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
	// Only the comparison with a table counts the copies of a message once.
	if found := atCore.Count(func(v edge.Verdict) bool { return v != edge.Doubled }); atCore.Table && found > known {
		p.problemOnce(fmt.Sprintf("edge %s knows %d of the %d messages that the core has in %s; its store was replaced or restored, or the period is not over",
			atCore.Origin, known, found, atCore.Topic))
	}
}

func (p *proof) problemOnce(problem string) {
	if !slices.Contains(p.Problems, problem) {
		p.Problems = append(p.Problems, problem)
	}
}
