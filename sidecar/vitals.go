package sidecar

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/upstream/lanes"
)

// probeWithin is how long an upstream has to show that it is there.
const probeWithin = 10 * time.Second

// Vitals says, by names for people, why things do not work, and nil for those that do: of the
// sidecar itself, and of the chosen upstreams with their lanes and downlinks.
func (s *Sidecar) Vitals(ctx context.Context, chosen func(upstream string) bool) map[string]error {
	progress := s.Progressing()
	vitals := s.upstreamVitals(ctx, chosen, s.downlinks.Status)
	vitals[health.SidecarSubject] = progress
	return vitals
}

// upstreamVitals is Vitals without the sidecar itself. downlinks may be nil.
func (s *forwarding) upstreamVitals(ctx context.Context, chosen func(upstream string) bool, downlinks func() []downlink.Status) map[string]error {
	vitals := map[string]error{}
	probed := s.probe(ctx, chosen)
	note := func(name, upstream string, part health.Part) {
		if away, ok := probed[upstream]; ok {
			vitals[name] = cmp.Or(away, health.Gather(part).Failure())
		}
	}
	// Each subject is asked alone: a report leaves out the lanes that share their upstream's problem.
	status := s.lanes.Status()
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
	if downlinks == nil {
		return vitals
	}
	for _, d := range downlinks() {
		note(health.DownlinkSubject(d.Upstream, d.Name), d.Upstream, d)
	}
	return vitals
}

// probe asks the upstreams themselves: a lane that has nothing to send is online whatever it leads to.
func (s *forwarding) probe(ctx context.Context, chosen func(upstream string) bool) map[string]error {
	ctx, cancel := context.WithTimeout(ctx, probeWithin)
	defer cancel()
	answers := map[string]error{}
	var mu sync.Mutex
	var probes sync.WaitGroup
	for name, u := range *s.features.Load() {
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
