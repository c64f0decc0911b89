package sidecar

import (
	"errors"

	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/mqtt"
	"github.com/sluicemq/sluice/upstream"
)

// Settings are those Options that can change while a Sidecar runs.
type Settings struct {
	upstream.Settings
	Ingest    ingest.Settings
	MQTT      mqtt.Settings
	Downlinks downlink.Settings
}

func (o *Options) settings() *Settings {
	return &Settings{Settings: o.Settings, Ingest: o.Ingest, MQTT: o.MQTT.Settings, Downlinks: o.Downlinks}
}

// Settings are those in force. Their maps and slices must not be changed.
func (s *Sidecar) Settings() Settings { return *s.settings.Load() }

// Check changes nothing. It says which stored messages the settings would touch, a line each,
// and why they cannot be applied.
func (s *Sidecar) Check(next Settings) (effects []string, err error) {
	effects, err = s.router.Check(next.Settings)
	return effects, errors.Join(s.ingest.Check(next.Ingest), err, next.MQTT.Check(), s.downlinks.Check(next.downlinks(s.router.Edge.ID())))
}

// Apply puts settings into force that have passed Check, or were in force before. Calls must not
// overlap.
func (s *Sidecar) Apply(next Settings) { s.apply(next, s.router.Apply) }

// RollBack is Apply for the settings that were in force before a reload that has failed. The lanes that
// the reload added leave no orphans.
func (s *Sidecar) RollBack(previous Settings) { s.apply(previous, s.router.RollBack) }

func (s *Sidecar) apply(next Settings, applyRoutes func(upstream.Settings)) {
	s.router.UseSenders(next.Upstreams)
	s.useSenders()
	if s.devices.mqtt != nil { // before a new downlink stores what it must publish
		s.devices.mqtt.Apply(next.mqtt(s.router.Edge.ID()))
	}
	s.downlinks.Apply(next.downlinks(s.router.Edge.ID())) // before a new sender connects, which could end their session

	// Another ordering key moves a device to another queue. The second barrier is for what comes during the change.
	rekeyed := s.rekeyedTopics(next.Streams)
	s.topics.counts.keys.SendBacklogsFirst(rekeyed)
	applyRoutes(next.Settings)
	s.topics.counts.keys.SendBacklogsFirst(rekeyed)

	s.ingest.Apply(next.Ingest)
	s.settings.Store(&next)
}
