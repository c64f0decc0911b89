package sidecar

import (
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/mqtt"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

// Settings are those Options that can change while a Sidecar runs.
type Settings struct {
	Ingest    ingest.Settings
	MQTT      mqtt.Settings
	Streams   streams.Settings
	Lanes     []LaneRule
	Upstreams map[string]Upstream

	DeadLetters deadletters.Settings
	Downlinks   downlink.Settings
}

func (o *Options) settings() *Settings {
	return &Settings{Ingest: o.Ingest, MQTT: o.MQTT.Settings,
		Streams: o.Streams, Lanes: o.Lanes, Upstreams: o.Upstreams, DeadLetters: o.DeadLetters, Downlinks: o.Downlinks}
}

func (s Settings) lanes() lanes.Settings {
	return lanes.Settings{Rules: s.Lanes, Upstreams: s.Upstreams}
}

// Settings are those in force. Their maps and slices must not be changed.
func (s *Sidecar) Settings() Settings { return *s.settings.Load() }

// Check changes nothing. It says which stored messages the settings would touch, a line each,
// and why they cannot be applied.
func (s *Sidecar) Check(next Settings) (effects []string, err error) {
	for _, e := range s.streams.Effects(next.Streams) {
		effects = append(effects, e.String())
	}
	effects = append(effects, s.backlogEffects(next)...)
	return effects, errors.Join(s.ingest.Check(next.Ingest), s.streams.Check(next.Streams), s.lanes.Check(next.lanes()),
		next.MQTT.Check(), s.letters.Check(next.DeadLetters), s.downlinks.Check(next.downlinks(s.edge.ID())))
}

// Apply puts settings into force that have passed Check, or were in force before. Calls must not
// overlap.
func (s *Sidecar) Apply(next Settings) { s.apply(next, s.lanes.Apply) }

// RollBack is Apply for the settings that were in force before a reload that has failed. The lanes that
// the reload added leave no orphans.
func (s *Sidecar) RollBack(previous Settings) { s.apply(previous, s.lanes.RollBack) }

func (s *Sidecar) apply(next Settings, applyLanes func(lanes.Settings)) {
	s.attach(next.Upstreams)
	if s.devices.mqtt != nil { // before a new downlink stores what it must publish
		s.devices.mqtt.Apply(next.mqtt(s.edge.ID()))
	}
	s.downlinks.Apply(next.downlinks(s.edge.ID())) // before a new sender connects, which could end their session
	applyLanes(next.lanes())
	s.streams.Apply(next.Streams)
	s.letters.Apply(next.DeadLetters)
	s.ingest.Apply(next.Ingest)
	s.settings.Store(&next)
}

// backlogEffects says what would become of the messages that wait for each upstream.
func (s *forwarding) backlogEffects(next Settings) (effects []string) {
	now, waiting := s.settings.Load(), map[[2]string]int64{} // by upstream and fate
	forecast := s.lanes.Forecast(next.lanes())
	add := func(upstream, topic string, backlog int64) {
		if heir := forecast.Heir(upstream, topic); heir != "" && backlog > 0 {
			waiting[[2]string{upstream, "are taken over by " + heir}] += backlog
		} else if fate := now.fate(next, upstream, topic); fate != "" && backlog > 0 {
			waiting[[2]string{upstream, fate}] += backlog
		}
	}
	status := s.lanes.Status()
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
func (s Settings) LaneRule(upstream, topic string) (LaneRule, bool) {
	for _, r := range s.Lanes {
		if r.Upstream == upstream && r.Matches(topic) {
			r.Topics = nil
			return r, true
		}
	}
	return LaneRule{}, false
}
