package status

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

func TestViewSaysWhyNothingIsForwardedAndThenShowsProgress(t *testing.T) {
	p := &parts{lanes: oneLane(lanes.Offline, 8000, 0)}
	p.lanes.Upstreams[0].LastError = "no\x1b[2J route"
	p.lanes.Orphans = []lanes.Orphan{{Upstream: "old", Topic: "logs", Backlog: 7}}
	for range 11 {
		p.lanes.Lanes = append([]lanes.LaneStatus{{Upstream: "core", Topic: "idle", State: lanes.Online}}, p.lanes.Lanes...)
	}
	var v View
	shows := func(texts ...string) {
		t.Helper()
		screen := v.Render(p.monitor().Report())
		for _, text := range texts {
			if !strings.Contains(screen, text) {
				t.Errorf("no %q in\n%s", text, screen)
			}
		}
	}
	shows("degraded", "upstream core is offline: no [2J route", "7 in logs is kept for upstream old", "not draining", "\norders ", "and 2 more")
	p.lanes = oneLane(lanes.Online, 2000, 20)
	shows("Status   ok", "drained in about 1m40s", "##..........] 75 % of 8000")
}

func TestViewDoesNotShowALossOfUnknownSizeAsZero(t *testing.T) {
	var r Report
	if err := json.Unmarshal([]byte(`{"streams":[{"name":"logs","lost":{"cut":{"messages":2},"file-vanished":{}}}]}`), &r); err != nil {
		t.Fatal(err)
	}
	var v View
	if screen := v.Render(&r); !strings.Contains(screen, "2 cut, unknown file-vanished") {
		t.Errorf("losses are missing from\n%s", screen)
	}
}

func TestStreamWithoutALimitShowsThatOfTheSpool(t *testing.T) {
	for bytes, want := range map[int64]string{1 << 20: "default  1 MiB of 10 GiB", 20 << 30: "default  20 GiB before compression"} {
		var r Report
		r.Spool.MaxBytes = 10 << 30
		r.Streams = []streams.StreamStatus{{Name: "default", Bytes: bytes, MaxBytes: 99 << 30, Unlimited: true}}
		if screen := new(View).Render(&r); !strings.Contains(screen, want) {
			t.Errorf("no %q in\n%s", want, screen)
		}
	}
}
