package sidecar

import (
	"encoding/json"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

func TestWhatAnOutageDroppedIsReportedUpstream(t *testing.T) {
	bubble(t, testWhatAnOutageDroppedIsReportedUpstream)
}

func testWhatAnOutageDroppedIsReportedUpstream(t *testing.T) {
	var online atomic.Bool
	var forwarded, reported atomic.Int64
	core := newScript(func(_ int, topic string, batch []message.Message) verdict {
		if !online.Load() || topic == "metrics" && batch[0].QueueOffset < 15 { // read before they were dropped
			return verdict{}
		}
		for _, m := range batch {
			var g streams.Gap
			if topic == "metrics" {
				forwarded.Add(1)
			} else if topic == streams.GapTopic && json.Unmarshal(m.Body, &g) == nil {
				reported.Add(g.Count)
			}
		}
		return take(len(batch))
	})
	i := start(t, t.TempDir(), map[string]forward.Sender{"core": core}, func(s *setup) {
		s.Lanes[0].Topics = []string{"metrics", "alarms"}
		s.Streams.Policies = []streams.Policy{
			{Name: "telemetry", Topics: []string{"metrics"}, MaxMessages: 5, WhenFull: streams.DropOldest},
			{Name: "alarms", Topics: []string{"alarms"}, Ack: protocol.LevelUpstream, AckTimeout: time.Minute},
		}
	})
	i.mustLines("metrics", "sensor", numbered("m", 20)...)
	await(t, "the gap", func() bool {
		return i.sidecar.router.Streams.Gaps().Lost["telemetry"][streams.Overflowed].Messages == 15
	})
	online.Store(true)
	if level := fmt.Sprint(i.must("alarms", "fire").Level); level != "upstream" {
		t.Errorf("the alarm reached level %s", level)
	}
	await(t, "the rest and the record", func() bool { return forwarded.Load() == 5 && reported.Load() == 15 })
}
