package routestatus

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/lanes"
)

// fixedLanes always have one status.
type fixedLanes lanes.Status

func (l fixedLanes) Status() lanes.Status { return lanes.Status(l) }
func (fixedLanes) Progressing() error     { return nil }

func oneLane(state lanes.State, backlog int64, rate float64) lanes.Status {
	return lanes.Status{
		Upstreams: []lanes.UpstreamStatus{{Name: "core", State: state, Backlog: backlog}},
		Lanes:     []lanes.LaneStatus{{Upstream: "core", Topic: "orders", State: state, Backlog: backlog, Rate: rate, OldestAge: time.Hour}},
	}
}

func TestDrainTimeCountsWhatKeepsComing(t *testing.T) {
	for _, c := range []struct {
		lanes  lanes.Status
		inflow float64
		want   string
	}{
		{oneLane(lanes.Online, 6000, 100), 0, "1m00s"},
		{oneLane(lanes.Throttled, 6000, 100), 90, "10m00s"},
		{oneLane(lanes.Online, 6000, 100), 100, "unknown"},
		{oneLane(lanes.Online, 6000, 1e-300), 0, "unknown"},
		{oneLane(lanes.Offline, 6000, 100), 0, "unknown"},
		{oneLane(lanes.Offline, 0, 0), 0, "-"},
	} {
		var r Report
		c.lanes.Upstreams = append(c.lanes.Upstreams, lanes.UpstreamStatus{Name: "idle"})
		r.addLanes(c.lanes, map[string]float64{"orders": c.inflow})
		for _, drain := range []*time.Duration{r.Drain, r.Upstreams[0].Drain, r.Lanes[0].Drain} {
			if got := estimate(drain); got != c.want {
				t.Errorf("%+v with inflow %g: %s, want %s", c.lanes.Lanes[0], c.inflow, got, c.want)
			}
		}
	}
}

func TestOneBurstIsNoInflow(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		sp, err := spool.Open(spool.Options{Dir: t.TempDir(), SegmentBytes: 64 << 10, MaxMessageBytes: 1 << 10, PackQueues: true})
		if err != nil {
			t.Fatal(err)
		}
		m := New(Sources{Spool: sp, Lanes: fixedLanes(oneLane(lanes.Online, 0, 0))})
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() { _ = sp.Run(t.Context()) })
		running.Go(func() { _ = m.Run(t.Context()) })
		time.Sleep(time.Second)
		for _, step := range []struct {
			messages int32
			want     float64
		}{{200, 0}, {50, 5}, {0, 5}, {0, 0}} {
			var batch spool.Batch
			for i := range step.messages {
				_, _ = batch.Add(sp.Queue("orders", i%2), &message.Message{Body: []byte("x")})
			}
			if err := errors.Join(sp.Append(&batch), sp.Flush(t.Context())); err != nil {
				t.Fatal(err)
			}
			if time.Sleep(sampleInterval); m.Report().Inflow != step.want {
				t.Errorf("inflow is %g, want %g", m.Report().Inflow, step.want)
			}
		}
	})
}
