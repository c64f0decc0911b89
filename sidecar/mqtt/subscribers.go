package mqtt

import (
	"slices"

	"github.com/sluicemq/sluice/sidecar/ingest"
)

// apply adjusts a delivery to a subscription that matches it. Of several, the highest QoS counts.
func (m *delivery) apply(sub *subscription) {
	m.qos = max(m.qos, min(m.QoS, sub.qos))
	m.retained = m.retained || m.retain && sub.retainAsPublished
	if i, found := slices.BinarySearch(m.subscriptionIDs, sub.id); sub.id != 0 && !found {
		m.subscriptionIDs = slices.Insert(m.subscriptionIDs, i, sub.id)
	}
}

// fanOut queues a copy of a message from the client origin for every session that has subscribed
// to it and may read its local topic. It waits for none, and reports whether it changed the session store.
func (d *Door) fanOut(p *publication, origin sessionKey) (saved bool) {
	found := d.tree.match(p.Name)
	if len(found) == 0 {
		return false
	}
	kept := p.clone()
	direct, groups := map[*session]delivery{}, map[*group]bool{}
	for _, sub := range found {
		switch {
		case sub.shared():
			groups[sub.group] = true
		case !sub.noLocal || sub.session.sessionKey != origin:
			m := direct[sub.session]
			m.publication = kept
			m.apply(sub)
			direct[sub.session] = m
		}
	}
	for s, m := range direct {
		if may, _ := d.mayRead(s, p); may {
			saved = d.offer(s, m) || saved
		}
	}
	for g := range groups {
		saved = d.offerToGroup(g, kept) || saved
	}
	return saved
}

// offer queues a delivery or counts it as dropped, and reports whether it changed the session store.
func (d *Door) offer(s *session, m delivery) (saved bool) {
	saved, full := s.outbox.push(m)
	for full && d.makeQueueSpace(shortage{session: s, last: &s.outbox.search, missing: func() int64 {
		return d.queued.missing(s.outbox.unexpiredBytes(), int64(m.size()))
	}}) {
		saved, full = s.outbox.push(m)
	}
	if full {
		d.drops.add(notDelivered, m.publication, s.id)
		d.o.Ingest.Exceeded("max_queued", s.id, "a subscriber has missed a message")
		d.warn("MQTT subscriber has used its part of max_queued; dropping messages for it", "client", s.id)
	}
	return saved
}

// offerToGroup is offer for a shared subscription.
func (d *Door) offerToGroup(g *group, p *publication) (saved bool) {
	saved, full := d.groups.push(g, p)
	for full && d.makeQueueSpace(shortage{group: g, last: &g.search, missing: func() int64 {
		return d.queued.missing(g.bytes.Load(), int64(p.size()))
	}}) {
		saved, full = d.groups.push(g, p)
	}
	if full {
		d.drops.add(notDelivered, p, g.filter)
		d.o.Ingest.Exceeded("max_queued", g.filter, "a shared subscription has missed a message")
		d.warn("MQTT shared subscription has used its part of max_queued; dropping messages for it", "filter", g.filter)
	}
	return saved
}

// mayRead reports whether a message may be queued for a session. The session of an
// absent client has no password, so its queue is checked again by dropUnreadable. A client whose
// credentials are no longer valid is disconnected, and counts as absent.
func (d *Door) mayRead(s *session, p *publication) (may, connected bool) {
	client, conn := s.outbox.subscriber()
	topic := d.rightsTopic(client, p)
	if topic == "" {
		return true, conn != nil
	}
	if conn != nil {
		err := d.o.Ingest.MayRead(client, topic)
		if !ingest.Unauthenticated(err) {
			return err == nil, true
		}
		go conn.hangUp(reason{codeNotAuthorized, err.Error()}) // the caller may hold locks
	}
	return d.o.Absent == nil || d.o.Absent.MayReadAbsent(client, topic) == nil, false
}

// checkReadable returns an error if the client has lost the right to one of some deliveries since they were queued.
func (c *connection) checkReadable(batch []delivery) error {
	checked := ""
	for i := range batch {
		if batch[i].released {
			continue
		}
		if topic := c.door.rightsTopic(c.client, batch[i].publication); topic != checked && topic != "" {
			if err := c.door.o.Ingest.MayRead(c.client, topic); err != nil {
				return reason{codeNotAuthorized, err.Error()}
			}
			checked = topic
		}
	}
	return nil
}

// dropUnreadable removes the queued messages that the client of a resumed session may not read now.
func (c *connection) dropUnreadable() {
	readable := map[string]bool{"": true}
	c.session.outbox.removeIf(func(p *delivery) bool {
		topic := c.door.rightsTopic(c.client, p.publication)
		if _, checked := readable[topic]; !checked {
			readable[topic] = c.door.o.Ingest.MayRead(c.client, topic) == nil
		}
		if !readable[topic] {
			c.door.drops.add(notDelivered, p.publication, c.session.id)
		}
		return !readable[topic]
	})
}
