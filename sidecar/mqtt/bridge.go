package mqtt

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

const (
	// stallTimeout is how long a bridge waits for a subscriber that takes nothing, and roomInterval how often it looks.
	stallTimeout = 10 * time.Second
	roomInterval = 20 * time.Millisecond
)

// A Bridge gives subscribers the messages that a downlink from an MQTT upstream stores in a local topic, each under
// its own MQTT topic.
type Bridge struct{ Topic, Upstream string }

// bridges has all bridges since the start, because one that a reload has removed may have stored messages that its feed
// has yet to read. A topic without a configured feed gets one without Feed.Publish.
type bridges struct {
	added wake.Signal

	mu        sync.Mutex
	all       map[Bridge]bool
	positions map[string]ingest.Position // of their feeds, by topic
	unstarted []Feed
}

// carries reports whether a message of a local topic has come by a bridge. No producer can name an upstream.
func (b *bridges) carries(topic string, properties []byte) bool {
	from, fetched := message.Property(properties, origin.PropertyFrom)
	if !fetched {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.all[Bridge{topic, string(from)}]
}

// leadsTo reports whether a local topic has a bridge.
func (b *bridges) leadsTo(topic string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, bridged := b.positions[topic]
	return bridged
}

// rightsTopic returns the local topic whose rights decide whether a client gets a message. For a topic with a bridge,
// the right to the mapping of the MQTT topic is enough, so that each device can have its own commands. The mapping #
// does not count, because it is the default.
func (d *Door) rightsTopic(c ingest.Client, p *publication) string {
	if d.o.Readable == nil || !d.bridges.leadsTo(p.Topic) {
		return p.Topic
	}
	for _, r := range d.settings.Load().Routes {
		if r.Filter != "#" && matches(r.Filter, p.Name) {
			if d.o.Readable(c, r.Topic) {
				return r.Topic
			}
			break
		}
	}
	return p.Topic
}

// advance records the position of a feed, if its topic has a bridge.
func (b *bridges) advance(topic string, at ingest.Position) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, bridged := b.positions[topic]; bridged {
		b.positions[topic] = slices.Clone(at)
	}
}

// BridgePositions returns, by local topic, from where on subscribers have yet to get the messages of bridges.
func (d *Door) BridgePositions() map[string]ingest.Position {
	d.bridges.mu.Lock()
	defer d.bridges.mu.Unlock()
	return maps.Clone(d.bridges.positions)
}

// addBridges decides where new feeds start, before their downlinks store anything. saved may be nil.
func (d *Door) addBridges(wanted []Bridge, saved map[string]string) {
	for _, bridge := range wanted {
		d.store.KeepFeeds() // no server sends a message again that a crash has kept from the retained ones
		f := Feed{Topic: bridge.Topic}
		start := d.feedStart(f, saved)
		if d.bridges.add(bridge, start) && d.markFor(f.Topic) == "" {
			d.saveFeed(f, start)
			d.bridges.startLater(f)
		}
	}
}

// add reports whether a bridge is the first of its topic.
func (b *bridges) add(bridge Bridge, start ingest.Position) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.all[bridge] = true
	_, known := b.positions[bridge.Topic]
	if !known {
		b.positions[bridge.Topic] = start
	}
	return !known
}

func (b *bridges) startLater(f Feed) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unstarted = append(b.unstarted, f)
	b.added.Notify()
}

// runBridges runs the feeds of topics that have only bridges, until ctx ends.
func (d *Door) runBridges(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for b := &d.bridges; b.added.Wait(ctx); {
		b.mu.Lock()
		for _, f := range b.unstarted {
			start := slices.Clone(b.positions[f.Topic])
			running.Go(func() { d.follow(ctx, f, start) })
		}
		b.unstarted = nil
		b.mu.Unlock()
	}
}

// awaitSubscribers returns when the connected subscribers of a bridged message have room for it, or have stalled. After an
// outage the server sends its whole queue at once, and the spool can hold that for them.
func (d *Door) awaitSubscribers(ctx context.Context, m *message.Message) error {
	name, _ := message.Property(m.Properties, mqttprops.Topic)
	size := int64(overhead + len(m.Body) + 2*len(m.Properties))
	for _, sub := range d.tree.match(string(name)) {
		if sub.shared() {
			continue
		}
		o := &sub.session.outbox
		for held, since := o.crowded(size), time.Now(); held > 0; {
			if !wake.Sleep(ctx, roomInterval) {
				return ctx.Err()
			}
			before := held
			held = o.crowded(size)
			if held < before {
				since = time.Now()
			} else if time.Since(since) >= stallTimeout {
				o.stall()
				break
			}
		}
	}
	return nil
}

// crowded returns the bytes of an outbox that lacks room for size more and whose client is reading, or else 0. It leaves
// half of its room to the messages of local publishers, which cannot wait.
func (o *outbox) crowded(size int64) (held int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.bytes < o.stalledAt {
		o.stalledAt = 0
	}
	if o.conn == nil || o.stalledAt > 0 || o.budget.fits(2*o.bytes, size) {
		return 0
	}
	return o.bytes
}

// stall lets bridges go on without the client, until it has taken a message.
func (o *outbox) stall() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stalledAt = o.bytes
}

// takeBridged completes takeStored for a message that has come by a bridge.
func (p *publication) takeBridged(properties []byte) {
	if qos, _ := message.Property(properties, mqttprops.QoS); len(qos) == 1 {
		p.QoS = min(qos[0]-'0', 2)
	}
	// Its topic is its ordering key, which the sender has not set.
	p.User = slices.DeleteFunc(p.User, func(u userProperty) bool { return u.Key == message.PropertyShardingKey && u.Val == p.Name })
}
