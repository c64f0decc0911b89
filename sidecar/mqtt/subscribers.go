package mqtt

import (
	"math/rand/v2"
	"slices"
	"strings"

	mochi "github.com/mochi-mqtt/server/v2"
	"github.com/mochi-mqtt/server/v2/packets"

	"github.com/sluicemq/sluice/sidecar/ingest"
)

const (
	mostFilters     = 512      // of one session
	mostFilterBytes = 32 << 20 // of all subscriptions in mochi's tree, if they shared no level
)

// A subscriber is a session as publishers see it.
type subscriber struct {
	client ingest.Client
	outbox *outbox
}

// offer puts a publication into the outbox as the subscription says.
func (s subscriber) offer(p *publication, sub packets.Subscription, retain bool) {
	d := delivery{publication: p, header: packets.FixedHeader{Type: packets.Publish, Qos: min(p.QoS, sub.Qos), Retain: retain}}
	for _, id := range sub.Identifiers {
		if id > 0 {
			d.subscriptions = append(d.subscriptions, id)
		}
	}
	slices.Sort(d.subscriptions)
	s.outbox.push(d)
}

// fanOut gives a copy of what the client with the id origin has published to all who have
// subscribed to it and may read its local topic. It waits for none of them.
func (d *Door) fanOut(p *publication, origin string) {
	if d.filterBytes.Load() == 0 {
		return
	}
	found := d.subscribed(p.Name)
	if len(found.Subscriptions)+len(found.Shared) == 0 {
		return
	}
	kept := p.clone()
	for id, sub := range found.Subscriptions {
		if s, ok := d.reader(id, p.Topic); ok && !(sub.NoLocal && id == origin) {
			s.offer(kept, sub, p.retain && sub.RetainAsPublished)
		}
	}
	for _, group := range found.Shared {
		if s, sub := d.oneOf(group, p.Topic); s.outbox != nil {
			s.offer(kept, sub.Merge(sub), p.retain && sub.RetainAsPublished)
		}
	}
}

// subscribed asks mochi's tree. That overlooks that a/+/# matches a/b, so while there is such a
// filter it is also asked for a level below, and what does not match is left out.
func (d *Door) subscribed(name string) *mochi.Subscribers {
	found := d.server.Topics.Subscribers(name)
	if d.overlooked.Load() == 0 {
		return found
	}
	below := d.server.Topics.Subscribers(name + "/")
	for id := range below.Subscriptions {
		cl, ok := d.server.Clients.Get(id)
		if _, has := found.Subscriptions[id]; has || !ok {
			continue
		}
		for filter, sub := range cl.State.Subscriptions.GetAll() {
			if matches(filter, name) {
				found.Subscriptions[id] = sub.Merge(sub)
			}
		}
	}
	for filter, group := range below.Shared {
		if matches(strings.SplitN(filter, "/", 3)[2], name) { // after $share/group/
			found.Shared[filter] = group
		}
	}
	return found
}

// oneOf chooses a member of a shared subscription by chance, one that is connected if there is one.
func (d *Door) oneOf(group map[string]packets.Subscription, topic string) (chosen subscriber, by packets.Subscription) {
	best := -1.0
	for id, sub := range group {
		s, ok := d.reader(id, topic)
		if !ok {
			continue
		}
		lot := rand.Float64()
		if s.outbox.isOnline() {
			lot++
		}
		if lot > best {
			best, chosen, by = lot, s, sub
		}
	}
	return chosen, by
}

// reader returns the session of a client id, if it may read a local topic.
func (d *Door) reader(id, topic string) (subscriber, bool) {
	d.sessions.mu.RLock()
	s, ok := d.sessions.served[id]
	d.sessions.mu.RUnlock()
	return s, ok && d.o.Ingest.MayRead(s.client, topic) == nil
}

// addFilter tells whether there is room for a subscription.
func (d *Door) addFilter(s *session, filter string) bool {
	if s.filters[filter] {
		return true
	}
	s.filters[filter] = true
	if d.countFilter(filter, 1) > mostFilterBytes || len(s.filters) > mostFilters {
		d.dropFilter(s, filter)
		return false
	}
	return true
}

func (d *Door) dropFilter(s *session, filter string) {
	if s.filters[filter] {
		delete(s.filters, filter)
		d.countFilter(filter, -1)
	}
}

// countFilter adds n subscriptions with a filter, and returns the bytes of all.
func (d *Door) countFilter(filter string, n int64) int64 {
	if strings.HasSuffix(filter, "+/#") {
		d.overlooked.Add(n)
	}
	return d.filterBytes.Add(n * int64(len(filter)+overhead*(2+strings.Count(filter, "/"))))
}
