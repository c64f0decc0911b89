package sidecar

import (
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/lanes"
)

type (
	// A LaneRule sends topics to an upstream.
	LaneRule = lanes.Rule
	// An Upstream is a destination of lanes.
	Upstream = lanes.Upstream
)

// openLanes makes the lanes, behind the engine.
func (s *Sidecar) openLanes(o Options, sp *spool.Spool) (err error) {
	routes := s.laneOptions(o)
	routes.Losses = func() (gaps, deadLetters int64) { return s.streams.Status().Gaps, int64(s.letters.Status().Messages) }
	routes.Dropped, routes.Expiry, routes.Commands = s.streams.Dropped, s.streams, routedCommands{s.expiry}
	routes.Barrier, routes.Independent = s.topics.barrier, s.topics.counts.keys.IsOriginQueue
	routes.TakesCommands = func(upstream string) bool { return s.downlinks.TakesCommands(upstream) }
	routes.Fetches = func(upstream string) bool {
		return slices.ContainsFunc(s.downlinks.Status(), func(d downlink.Status) bool { return d.Upstream == upstream && d.State != downlink.Offline })
	}
	if o.MQTT.Listen != "" {
		routes.Retained = func(yield func(*message.Message) bool) { s.devices.mqtt.OwnRetained(yield) }
	}
	s.lanes, err = lanes.New(routes, sp)
	return err
}
