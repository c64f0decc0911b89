package sidecar

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/delivery/forward"
	"github.com/sluicemq/sluice/internal/delivery/lanerule"
	"github.com/sluicemq/sluice/sidecar/downlink"
)

// maxDenialChecks bounds the requests with which Foresee tests new routes.
const maxDenialChecks = 32

// Foresee finds the harm of new streams and lanes that a health window would miss. It says how they would drop
// messages, a line each, and returns an error if the edge's core denies a topic that they newly lead to.
func (s *Sidecar) Foresee(ctx context.Context, next Settings) (losses []string, err error) {
	for _, e := range s.streams.Effects(next.Streams) {
		if e.Loses {
			losses = append(losses, e.String())
		}
	}
	now, topics := s.Settings(), map[string]bool{}
	for _, l := range s.lanes.Status().Lanes {
		if forward.Implicit(l.Topic) || next.fetches(l.Upstream, l.Topic, s.edge.ID()) {
			continue
		}
		topics[l.Topic] = true
		was, _ := now.LaneRule(l.Upstream, l.Topic)
		replaces := func(r LaneRule) bool {
			return r.Matches(l.Topic) && now.nameAt(r.Upstream, l.Topic) == "" && (r.Filter == "" || r.Filter == was.Filter)
		}
		if is, stays := next.LaneRule(l.Upstream, l.Topic); is.Filter != was.Filter && is.Filter != "" {
			losses = append(losses, fmt.Sprintf("a new filter keeps messages of %s from upstream %s", l.Topic, l.Upstream))
		} else if !stays && !slices.ContainsFunc(next.Lanes, replaces) {
			losses = append(losses, fmt.Sprintf("no route forwards %s to upstream %s, or all of it to another in its place", l.Topic, l.Upstream))
		}
	}
	for _, r := range next.Lanes {
		for _, pattern := range r.Topics {
			if !strings.Contains(pattern, "*") {
				topics[pattern] = true
			}
		}
	}
	return losses, s.checkRights(ctx, next, slices.Sorted(maps.Keys(topics)))
}

// fetches reports whether a downlink fills a topic from an upstream. No lane sends such messages back there.
func (s Settings) fetches(upstream, topic, edge string) bool {
	s.Downlinks = maps.Clone(s.Downlinks)
	maps.DeleteFunc(s.Downlinks, func(_ string, d downlink.Subscription) bool { return d.Upstream != upstream })
	return s.local(topic, edge)
}

// checkRights asks before a message does, because a topic may have none for days.
func (s *Sidecar) checkRights(ctx context.Context, next Settings, topics []string) error {
	ctx, cancel := context.WithTimeout(ctx, probeWithin)
	defer cancel()
	now, checks := s.Settings(), 0
	for upstream, features := range *s.features.Load() {
		for _, topic := range topics {
			name := next.nameAt(upstream, topic)
			if features.Denial == nil || name == "" || name == now.nameAt(upstream, topic) || checks == maxDenialChecks {
				continue
			}
			checks++
			if err := features.Denial(ctx, name); err != nil {
				return fmt.Errorf("upstream %s would deny the route of %s: %w", upstream, topic, err)
			}
		}
	}
	return nil
}

// nameAt returns the name of a topic at an upstream, or "" if no lane leads it there.
func (s Settings) nameAt(upstream, topic string) string {
	rule, found := s.LaneRule(upstream, topic)
	compiled, err := lanerule.Rule(rule).Compile()
	if !found || err != nil {
		return ""
	}
	name, _ := compiled.NameOf(topic) // the lane reports an invalid one
	return name
}
