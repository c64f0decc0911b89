package status

import (
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/routestatus"
	"github.com/sluicemq/sluice/upstream/streams"
)

// countedLanes counts the passes over all lanes.
type countedLanes struct {
	*parts
	reads *int
}

func (c countedLanes) Status() lanes.Status {
	*c.reads++
	return c.lanes
}

func counted[T any](reads *int, snapshot T) func() T {
	return func() T {
		*reads++
		return snapshot
	}
}

// troubled returns a Monitor whose parts have every problem. It counts their snapshots in reads.
func troubled(reads *int) *Monitor {
	p := &parts{lanes: lanes.Status{
		Upstreams: []lanes.UpstreamStatus{
			{Name: "a", State: lanes.Offline, LastError: "refused"},
			{Name: "b", State: lanes.Throttled, DailyBudget: 9, UsedToday: 9},
		},
		Lanes: []lanes.LaneStatus{
			{Upstream: "a", Topic: "s", State: lanes.Offline, LastError: "refused", Backlog: 1},
			{Upstream: "a", Topic: "t", State: lanes.DiskFull},
			{Upstream: "b", Topic: "s", State: lanes.Throttled},
			{Upstream: "b", Topic: "t", State: lanes.Blocked},
			{Upstream: "b", Topic: "u", State: lanes.Stalled, LastError: "silent"},
		},
		Orphans: []lanes.Orphan{{Upstream: "c", Topic: "s"}, {Upstream: "c", Topic: "t", Backlog: 2}},
	}}
	routes := routestatus.New(routestatus.Sources{
		Spool: p, Lanes: countedLanes{p, reads},
		Streams: counted(reads, streams.Status{Streams: []streams.StreamStatus{{Name: "x"}, {Name: "y", Full: true}}, Error: "no space"}),
		DeadLetters: counted(reads, deadletters.Status{Full: true, Damaged: 3, Upstreams: []deadletters.UpstreamStatus{
			{Upstream: "a", Refused: 1, Replaying: 1, LastError: "refused"}, {Upstream: "b", Refused: 1, Held: 2},
		}}),
		Unrouted: counted(reads, []routestatus.UnroutedTopic{
			{Topic: "k", Local: true}, {Topic: "l"}, {Topic: "m"}, {Topic: "n"}, {Topic: "o"}, {Topic: "p"}, {Topic: "q"},
		}),
	})
	return New(routes, Sources{
		Doors: counted(reads, []ingest.DoorStatus{
			{Name: "http"}, {Name: "mqtt", Figures: &ingest.Figures{}}, {Name: "tail", Figures: &ingest.Figures{Problem: "denied"}},
		}),
		Downlinks: counted(reads, []downlink.Status{
			{Name: "d", State: downlink.Online}, {Name: "e", State: downlink.Offline, LastError: "no topic"}, {Name: "f", State: downlink.Blocked},
		}),
	})
}

func TestReportListsCurrentFaultsBeforeLeftovers(t *testing.T) {
	want := [][3]string{
		{"stream-full", "y", "stream y is full and takes no messages"},
		{"streams-failing", "", "streams: no space"},
		{"dead-letters-full", "", "there is no space for more dead letters, so a route waits"},
		{"upstream-offline", "a", "upstream a is offline: refused"},
		{"budget-used", "b", "upstream b has used up its daily budget"},
		{"route-disk-full", "a/t", "the route of t to a is disk-full"},
		{"route-blocked", "b/t", "the route of t to b is blocked"},
		{"upstream-stalled", "b/u", "the route of u to b is stalled: silent"},
		{"input-failing", "tail", "the tail input: denied"},
		{"downlink-offline", "e", "downlink e is offline: no topic"},
		{"downlink-blocked", "f", "downlink f is blocked"},
		{"dead-letters", "a", "dead letters of upstream a: 1"},
		{"replay-waiting", "a", "the replay of dead letters to a waits: refused"},
		{"dead-letters", "b", "dead letters of upstream b: 1 refused, 2 held behind them"},
		{"dead-letters-damaged", "", "damaged files of dead letters: 3"},
		{"orphaned-backlog", "c/t", "a backlog of 2 in t is kept for upstream c, to which no route leads any more"},
		{"unrouted-topic", "l", "no route forwards and no consumer reads the messages of l, m, n, o, p and 1 more"},
	}
	m := troubled(new(int))
	for _, r := range []*Report{m.Report(), m.Snapshot()} {
		var got [][3]string
		for _, p := range r.Health {
			got = append(got, [3]string{p.Code, p.Subject, p.Cause})
		}
		if r.Status != storestatus.Degraded || !slices.Equal(got, want) {
			t.Errorf("%s with\n%q, want\n%q", r.Status, got, want)
		}
	}
	if err := m.Forwarding(); err == nil || err.Error() != "the route of s to a is offline: refused" {
		t.Errorf("forwarding: %v", err)
	}
}

func TestProbesTakeNoSnapshotAndAReportOneOfEachPart(t *testing.T) {
	var reads int
	m := troubled(&reads)
	fixture.Must(t, m.Ready(), m.Progressing())
	if reads != 0 {
		t.Errorf("the probes took %d snapshots", reads)
	}
	m.Report()
	if reads != 6 {
		t.Errorf("a report took %d snapshots of 6 parts", reads)
	}
}

func TestOnlyOfflineAndStalledSubjectsFailAReload(t *testing.T) {
	var got []string
	for _, p := range troubled(new(int)).Report().Health {
		if p.Failure != "" {
			got = append(got, p.Subject+" "+p.Failure)
		}
	}
	if want := []string{"a offline: refused", "b/u stalled: silent", "e no topic"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
