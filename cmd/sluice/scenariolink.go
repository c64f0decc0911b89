package main

import (
	"slices"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

// What the time since a sidecar's start or last reload must have to be a measurement.
const (
	minMessages  = 1000  // so that a small share of them is known
	minLinkBytes = 300e3 // ten times what joining and connecting take, which a day does not repeat
)

// filteredShare returns the part of a stream's messages that the routes to an upstream have left out between two reports.
func (s *scenario) filteredShare(before, now *status.Report, stream, upstream string) float64 {
	if !slices.ContainsFunc(s.config.Lanes, func(l configs.Lane) bool { return l.Upstream == upstream && l.Filter != "" }) {
		return 0
	}
	var filtered, passed int64
	index := s.config.StreamSettings().Index()
	for sign, report := range map[int64]*status.Report{-1: before, 1: now} {
		for _, l := range report.Lanes {
			if l.Upstream == upstream && index.Of(l.Topic).Name == stream {
				filtered += sign * l.Filtered
				passed += sign * (l.Forwarded + min(l.Backlog, 1)) // an outage stops a lane at a message that has passed
			}
		}
	}
	return float64(filtered) / float64(max(filtered+passed, filtered, 1))
}

// measuredLinkBytes returns the bytes a day between two reports, for each upstream that has kept up with its traffic
// and has carried at least minBytes.
func measuredLinkBytes(before, now *status.Report, minBytes int64) map[string]int64 {
	earlier := map[string]routestatus.Upstream{}
	for _, u := range before.Upstreams {
		earlier[u.Name] = u
	}
	daily, span := map[string]int64{}, now.Uptime-before.Uptime
	for _, u := range now.Upstreams {
		was := earlier[u.Name]
		keptUp := u.State == lanes.Online && span >= u.Linger && (u.OldestAge-was.OldestAge).Abs() <= span/10
		if bytes := u.LinkBytes - was.LinkBytes; keptUp && bytes >= minBytes {
			daily[u.Name] = int64(float64(bytes) * 24 / span.Hours())
		}
	}
	return daily
}
