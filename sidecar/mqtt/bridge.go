package mqtt

import (
	"context"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/internal/expiry"
)

// A Bridge gives subscribers the messages that a downlink from an MQTT upstream stores in a local topic, each under
// its own MQTT topic.
type Bridge struct{ Topic, Upstream string }

// isBridged reports whether a message of a local topic has come by a bridge. No producer can name an upstream.
func (s *Settings) isBridged(topic string, properties []byte) bool {
	from, _ := message.Property(properties, expiry.PropertyFrom)
	return slices.Contains(s.Bridges, Bridge{topic, string(from)})
}

// bridgeFeeds has the feeds of the topics that have only bridges. They have no Feed.Publish, and change with the settings.
type bridgeFeeds struct {
	changed wake.Signal

	mu     sync.Mutex
	starts map[string]ingest.Position // of each wanted feed, by topic; replaced, never changed
}

// planBridges decides where new feeds start, before their downlinks store anything. saved may be nil.
func (d *Door) planBridges(saved map[string]string) {
	b, bridges := &d.bridges, d.settings.Load().Bridges
	b.mu.Lock()
	defer b.mu.Unlock()
	// The server does not send a retained message again, so a crash must not keep it from the table.
	d.store.KeepFeeds(len(bridges) > 0)
	starts := map[string]ingest.Position{}
	for _, bridge := range bridges {
		f := Feed{Topic: bridge.Topic}
		if start, known := b.starts[f.Topic]; known {
			starts[f.Topic] = start
		} else if d.markFor(f.Topic) == "" {
			starts[f.Topic] = d.feedStart(f, saved)
			d.saveFeed(f, starts[f.Topic])
		}
	}
	b.starts = starts
	b.changed.Notify()
}

// runBridges runs the planned feeds until ctx ends.
func (d *Door) runBridges(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	stops := map[string]context.CancelFunc{}
	for d.bridges.changed.Wait(ctx) {
		d.bridges.mu.Lock()
		starts := d.bridges.starts
		d.bridges.mu.Unlock()
		for topic, stop := range stops {
			if _, wanted := starts[topic]; !wanted {
				stop()
				delete(stops, topic)
			}
		}
		for topic, start := range starts {
			if stops[topic] == nil {
				feedCtx, stop := context.WithCancel(ctx)
				stops[topic] = stop
				running.Go(func() { d.follow(feedCtx, Feed{Topic: topic}, start) })
			}
		}
	}
}
