package lanes

import (
	"slices"
	"strings"
)

// A plan is the settings in force. It is replaced, never changed.
type plan struct {
	rules      rules
	schedulers map[string]*scheduler
}

// A route says how one rule forwards one topic.
type route struct {
	*rule
	topic      string       // its name upstream
	err        error        // why it has no such name
	schedulers []*scheduler // the rule's upstream, then its failover upstreams
}

// transformText returns the value for forward.Batch.Transform.
func (r *route) transformText() string {
	return r.Body + strings.Join(r.Set, "\n") + strings.Join(r.Remove, "\n")
}

// routes returns the routes of a topic. No upstream is in two of them, or it would get messages twice.
func (p *plan) routes(topic string) (routes []*route) {
	found := p.rules.of(topic)
	var failovers []string
	for _, rule := range found {
		r := &route{rule: rule, schedulers: []*scheduler{p.schedulers[rule.Upstream]}}
		r.topic, r.err = rule.NameOf(topic)
		for _, name := range rule.Failover {
			if found.to(name) == nil && !slices.Contains(failovers, name) {
				r.schedulers, failovers = append(r.schedulers, p.schedulers[name]), append(failovers, name)
			}
		}
		routes = append(routes, r)
	}
	return routes
}

// route returns nil if no rule sends the topic to the upstream.
func (p *plan) route(upstream, topic string) *route {
	for _, r := range p.routes(topic) {
		if r.Upstream == upstream {
			return r
		}
	}
	return nil
}
