package fleet

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestHistoryIsBoundedCoversADayAndKeepsPeaks(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const minutes, peakAt = 3 * 24 * 60, 60 * 60
		table := Open(options(t.TempDir()))
		for i := range minutes {
			f := Figures{Version: strconv.Itoa(i), Undelivered: int64(i % 7)}
			if i == peakAt {
				f.Undelivered = 1000
			}
			time.Sleep(time.Minute)
			mustReport(t, table, Report{Edge: "e", Figures: f}, site)
		}
		d, _ := table.Detail("e")
		if len(d.Samples) != maxSamples || len(d.Events) != maxEvents || d.Samples[0].Age < historySpan || d.Samples[maxSamples-1].Age != 0 ||
			!slices.ContainsFunc(d.Samples, func(s Sample) bool { return s.Undelivered == 1000 }) {
			t.Fatalf("got %+v", d)
		}
		for i, s := range d.Samples[1:] {
			if step := d.Samples[i].Age - s.Age; step > 90*time.Minute {
				t.Errorf("no sample for %s", step)
			}
		}
	})
}

func TestHistoryTellsWhatChanged(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		table := Open(options(t.TempDir()))
		for _, f := range []Figures{
			{Version: "1", Status: "degraded", Problem: "starting"},
			{Version: "1", Status: "refusing", Problem: "store-full", Gaps: 1},
			{Version: "1", Status: "refusing", Problem: "store-full", Gaps: 2},
		} {
			time.Sleep(time.Minute)
			mustReport(t, table, Report{Edge: "e", Figures: f}, site)
		}
		time.Sleep(2 * time.Hour)
		mustReport(t, table, Report{Edge: "e", Figures: Figures{Version: "2", Status: "ok", Gaps: 2}}, site)
		want := []Event{
			{0, "Ended: Rejects messages: its store is full"}, {0, "Changed from version 1 to 2"}, {0, "Back after 2h0m without contact"},
			{120 * time.Minute, "Lost messages"}, {121 * time.Minute, "Began: Rejects messages: its store is full"}, {122 * time.Minute, "First report"},
		}
		if d, _ := table.Detail("e"); !slices.Equal(d.Events, want) {
			t.Errorf("got %+v", d.Events)
		}
	})
}
