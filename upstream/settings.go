package upstream

import (
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

// Settings are those Options that can change while a Router runs.
type Settings struct {
	Lanes       []lanerule.Rule
	Upstreams   map[string]lanes.Upstream
	Streams     streams.Settings // a broker has none
	DeadLetters deadletters.Settings
	// TakeFiles names the upstreams whose configuration shows that they are Sluice hosts or directories.
	TakeFiles []string
}

func (s Settings) lanes() lanes.Settings {
	return lanes.Settings{Rules: s.Lanes, Upstreams: s.Upstreams}
}

// Settings returns those in force. Their maps and slices must not be changed.
func (r *Router) Settings() Settings { return *r.settings.Load() }

// Features returns what the sender of each upstream can do. The map must not be changed.
func (r *Router) Features() map[string]forward.Features { return *r.features.Load() }

// UseSenders gives new senders their ledgers. Apply does so too; a role calls it first if its own parts use them.
func (r *Router) UseSenders(upstreams map[string]lanes.Upstream) {
	features := map[string]forward.Features{}
	for name, u := range upstreams {
		r.Edge.Attach(name, u.Sender)
		features[name] = u.Sender.Features()
	}
	r.features.Store(&features)
}

// Check changes nothing. It says which stored messages the settings would touch, a line each, and why they cannot be applied.
func (r *Router) Check(next Settings) (effects []string, err error) {
	for _, e := range r.Streams.Effects(next.Streams) {
		effects = append(effects, e.String())
	}
	effects = append(effects, r.backlogEffects(next)...)
	return effects, errors.Join(r.Streams.Check(next.Streams), r.Lanes.Check(next.lanes()), r.Letters.Check(next.DeadLetters))
}

// Apply puts settings into force that have passed Check, or were in force before. Calls must not overlap.
func (r *Router) Apply(next Settings) { r.apply(next, r.Lanes.Apply) }

// RollBack is Apply for the settings that were in force before a reload that has failed. The lanes that
// the reload added leave no orphans.
func (r *Router) RollBack(previous Settings) { r.apply(previous, r.Lanes.RollBack) }

func (r *Router) apply(next Settings, applyLanes func(lanes.Settings)) {
	r.UseSenders(next.Upstreams)
	applyLanes(next.lanes())
	r.Streams.Apply(next.Streams)
	r.Letters.Apply(next.DeadLetters)
	r.settings.Store(&next)
}

// backlogEffects says what would become of the messages that wait for each upstream.
func (r *Router) backlogEffects(next Settings) (effects []string) {
	now, waiting := r.settings.Load(), map[[2]string]int64{} // by upstream and fate
	forecast := r.Lanes.Forecast(next.lanes())
	add := func(upstream, topic string, backlog int64) {
		if heir := forecast.Heir(upstream, topic); heir != "" && backlog > 0 {
			waiting[[2]string{upstream, "are taken over by " + heir}] += backlog
		} else if fate := now.fate(next, upstream, topic); fate != "" && backlog > 0 {
			waiting[[2]string{upstream, fate}] += backlog
		}
	}
	status := r.Lanes.Status()
	for _, l := range status.Lanes {
		add(l.Upstream, l.Topic, l.Backlog)
	}
	for _, o := range status.Orphans {
		add(o.Upstream, o.Topic, o.Backlog)
	}
	for upstream, n := range forecast.Resent {
		waiting[[2]string{upstream, "that the spool already has are sent to it, from the oldest on"}] = n
	}
	for k, n := range waiting {
		effects = append(effects, fmt.Sprintf("upstream %s: %d messages %s", k[0], n, k[1]))
	}
	slices.Sort(effects)
	return effects
}

// fate is empty for a backlog that next leaves alone.
func (s Settings) fate(next Settings, upstream, topic string) string {
	was, had := s.LaneRule(upstream, topic)
	is, has := next.LaneRule(upstream, topic)
	switch {
	case had && !has:
		return "lose their route, and stay until they are transferred or discarded"
	case !had && has:
		return "get a route and are forwarded"
	case is.Filter != was.Filter && is.Filter != "":
		return "meet another filter: those that it does not want are never forwarded"
	case !reflect.DeepEqual(was, is):
		return "are forwarded by the changed route"
	case has && s.Upstreams[upstream].Sender != next.Upstreams[upstream].Sender:
		return "are kept, and forwarded over a new connection"
	}
	return ""
}

// LaneRule returns the rule that leads a topic to an upstream, without its patterns.
func (s Settings) LaneRule(upstream, topic string) (lanerule.Rule, bool) {
	for _, r := range s.Lanes {
		if r.Upstream == upstream && r.Matches(topic) {
			r.Topics = nil
			return r, true
		}
	}
	return lanerule.Rule{}, false
}
