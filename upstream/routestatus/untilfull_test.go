package routestatus

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

func TestTimeUntilFull(t *testing.T) {
	const capacity, never = 1_000_000, -1
	for name, c := range map[string]struct {
		policy streams.Policy
		state  lanes.State
		rate   float64
		want   time.Duration
	}{
		"the store fills":     {streams.Policy{MaxBytes: 2 * capacity}, lanes.Offline, 3, 900 * time.Second},
		"max_bytes":           {streams.Policy{MaxBytes: 300_000}, lanes.Offline, 0, 200 * time.Second},
		"max_messages":        {streams.Policy{MaxBytes: capacity, MaxMessages: 1500}, lanes.Offline, 0, 50 * time.Second},
		"max_age":             {streams.Policy{MaxBytes: capacity, MaxAge: 2 * time.Minute}, lanes.Offline, 0, 20 * time.Second},
		"messages expire":     {streams.Policy{MaxBytes: capacity, TTL: 2 * time.Minute}, lanes.Offline, 0, never},
		"the link is slow":    {streams.Policy{MaxBytes: capacity}, lanes.Online, 5, 1800 * time.Second},
		"the link catches up": {streams.Policy{MaxBytes: capacity}, lanes.Online, 11, never},
	} {
		lane := lanes.LaneStatus{Topic: "t", State: c.state, Backlog: 1000, BacklogBytes: 100_000, OldestAge: 100 * time.Second, Rate: c.rate}
		r := Report{Spool: storestatus.Spool{BacklogCapacity: capacity}, Streams: []streams.StreamStatus{{
			MaxBytes: c.policy.MaxBytes, MaxMessages: c.policy.MaxMessages, Messages: 1000, Bytes: 100_000, Oldest: lane.OldestAge,
		}}}
		r.addLanes(lanes.Status{Lanes: []lanes.LaneStatus{lane, lane}}, map[string]float64{"t": 10}) // two upstreams share the records
		got := time.Duration(never)
		if d := r.untilFull(func(string) *streams.Policy { return &c.policy }); d != nil {
			got = *d
		}
		if got != c.want {
			t.Errorf("%s: full in %v, want %v", name, got, c.want)
		}
	}
}
