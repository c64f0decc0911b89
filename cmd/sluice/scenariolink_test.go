package main

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

func TestLinkBytesAreMeasuredOnlyWhileTheLinkKeepsUp(t *testing.T) {
	report := func(uptime time.Duration, u lanes.UpstreamStatus, lag time.Duration) *status.Report {
		u.Name = "core"
		return &status.Report{Uptime: uptime, Upstreams: []routestatus.Upstream{{UpstreamStatus: u, OldestAge: lag}}}
	}
	online := lanes.UpstreamStatus{State: lanes.Online, LinkBytes: 3e6}
	for _, c := range []struct {
		name              string
		now               lanes.UpstreamStatus
		lagBefore, lagNow time.Duration
		want              int64
	}{
		{"steady", online, 0, 0, 48e6},
		{"lingering", online, 10 * time.Second, time.Minute, 48e6},
		{"falling behind", online, 0, 10 * time.Minute, 0},
		{"draining", online, 5 * time.Hour, 0, 0},
		{"offline and dropping", lanes.UpstreamStatus{State: lanes.Offline, LinkBytes: 3e6}, time.Hour, time.Hour, 0},
		{"within one linger", lanes.UpstreamStatus{State: lanes.Online, LinkBytes: 3e6, Linger: 2 * time.Hour}, 0, 0, 0},
		{"little more than connecting", lanes.UpstreamStatus{State: lanes.Online, LinkBytes: 1.1e6}, 0, 0, 0},
	} {
		before := report(time.Hour, lanes.UpstreamStatus{LinkBytes: 1e6}, c.lagBefore)
		got := measuredLinkBytes(before, report(2*time.Hour, c.now, c.lagNow), minLinkBytes)
		if bytes, measured := got["core"]; bytes != c.want || measured != (c.want > 0) {
			t.Errorf("%s: %v, want %d", c.name, got, c.want)
		}
	}
}
