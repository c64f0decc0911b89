package sidecar

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/upstream"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
)

// maxDenialChecks bounds the requests with which Foresee tests new routes.
const maxDenialChecks = 32

// Foresee finds the harm of new streams and lanes that a health window would miss. It says how they would drop
// messages, a line each, and returns an error if the edge's core denies a topic that they newly lead to.
func (s *Sidecar) Foresee(ctx context.Context, next Settings) (losses []string, err error) {
	for _, e := range s.router.Streams.Effects(next.Streams) {
		if e.Loses {
			losses = append(losses, e.String())
		}
	}
	now, subjects := s.Settings(), map[string]bool{}
	for _, l := range s.router.Lanes.Status().Lanes {
		subjects[l.Topic] = true
	}
	// A pattern stands for the topics that have had no message yet.
	for _, r := range slices.Concat(now.Lanes, next.Lanes) {
		for _, pattern := range r.Topics {
			subjects[pattern] = true
		}
	}
	var topics []string
	for _, topic := range slices.Sorted(maps.Keys(subjects)) {
		if forward.Implicit(topic) {
			continue
		}
		for _, upstream := range slices.Sorted(maps.Keys(now.Upstreams)) {
			loss := now.routeLoss(next, upstream, topic)
			if loss != "" && !next.fetches(upstream, topic, s.router.Edge.ID()) {
				losses = append(losses, loss)
			}
		}
		if !strings.ContainsAny(topic, "*?[") {
			topics = append(topics, topic)
		}
	}
	return losses, s.checkRights(ctx, next, topics)
}

// routeLoss says how the next settings would keep a topic from an upstream that gets it now, or returns "".
func (s Settings) routeLoss(next Settings, upstream, topic string) string {
	was, routed := s.LaneRule(upstream, topic)
	replaces := func(r lanerule.Rule) bool {
		_, had := s.LaneRule(r.Upstream, topic)
		return r.Matches(topic) && !had && (r.Filter == "" || r.Filter == was.Filter)
	}
	switch is, stays := next.LaneRule(upstream, topic); {
	case !routed:
	case is.Filter != was.Filter && is.Filter != "":
		return fmt.Sprintf("a new filter keeps messages of %s from upstream %s", topic, upstream)
	case !stays && !slices.ContainsFunc(next.Lanes, replaces):
		return fmt.Sprintf("no route forwards %s to upstream %s, or all of it to another in its place", topic, upstream)
	}
	return ""
}

// fetches reports whether a downlink fills a topic from an upstream. No lane sends such messages back there.
func (s Settings) fetches(upstream, topic, edge string) bool {
	s.Downlinks = maps.Clone(s.Downlinks)
	maps.DeleteFunc(s.Downlinks, func(_ string, d downlink.Subscription) bool { return d.Upstream != upstream })
	return s.isFetched(topic, edge) || len(s.Lanes) == 0 || topic == s.DeadLetters.NoticeTopic
}

// checkRights asks before a message does, because a topic may have none for days.
func (s *Sidecar) checkRights(ctx context.Context, next Settings, topics []string) error {
	ctx, cancel := context.WithTimeout(ctx, upstream.ProbeTimeout)
	defer cancel()
	now, checks := s.Settings(), 0
	for upstream, features := range s.router.Features() {
		for _, topic := range topics {
			name := next.nameAt(upstream, topic)
			if features.Denial == nil || name == "" || name == now.nameAt(upstream, topic) || checks == maxDenialChecks || next.fetches(upstream, topic, s.router.Edge.ID()) {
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
	compiled, err := rule.Compile()
	if !found || err != nil {
		return ""
	}
	name, _ := compiled.NameOf(topic) // the lane reports an invalid one
	return name
}
