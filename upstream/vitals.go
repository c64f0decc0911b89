package upstream

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/upstream/lanes"
)

// ProbeTimeout is how long an upstream has to show that it is there.
const ProbeTimeout = 10 * time.Second

// Vitals says, by names for people, why the chosen upstreams and their routes do not work, and nil for those that do.
// probed has the outcome of the probe of each upstream that is judged, by its name.
func (r *Router) Vitals(ctx context.Context, chosen func(upstream string) bool) (vitals, probed map[string]error) {
	vitals = map[string]error{}
	probed = r.probe(ctx, chosen)
	note := func(name, upstream string, part health.Part) {
		if away, ok := probed[upstream]; ok {
			vitals[name] = cmp.Or(away, health.Gather(part).Failure())
		}
	}
	// Each subject is asked alone: a report leaves out the lanes that share their upstream's problem.
	status := r.Lanes.Status()
	for i, u := range status.Upstreams {
		problems := health.Gather(lanes.Status{Upstreams: status.Upstreams[i : i+1]})
		if problems.Has(health.BudgetUsed) {
			delete(probed, u.Name)
		}
		note(health.UpstreamSubject(u.Name), u.Name, problems)
	}
	for i, l := range status.Lanes {
		note(health.LaneSubject(l.Upstream, l.Topic), l.Upstream, lanes.Status{Lanes: status.Lanes[i : i+1]})
	}
	return vitals, probed
}

// probe asks the upstreams themselves: a lane that has nothing to send is online whatever it leads to.
func (r *Router) probe(ctx context.Context, chosen func(upstream string) bool) map[string]error {
	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()
	answers := map[string]error{}
	var mu sync.Mutex
	var probes sync.WaitGroup
	for name, u := range r.Features() {
		if u.Probe != nil && chosen(name) {
			probes.Go(func() {
				err := u.Probe(ctx)
				if err != nil {
					err = health.ProbeError{Err: err}
				}
				mu.Lock()
				defer mu.Unlock()
				answers[name] = err
			})
		}
	}
	probes.Wait()
	return answers
}
