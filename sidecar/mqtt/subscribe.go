package mqtt

import (
	"github.com/eclipse/paho.golang/packets"
)

// maxSubscriptions bounds one session. Ordinary filters then take a little over half of maxTreeBytes.
const maxSubscriptions = 20_000

func (c *connection) handleSubscribe(body []byte) error {
	r, err := decodeSubscribe(c.version, body)
	if err != nil {
		return err
	}
	defer c.pauseReading()()
	c.inbox.settleUnlessBlocked() // it takes effect after the messages that were published before it
	c.session.outbox.setPaused(true)
	codes := make([]byte, len(r.Subscriptions))
	for i, options := range r.Subscriptions {
		if codes[i] = options.QoS; c.bridge && c.version != mqtt5 {
			options.NoLocal, options.RetainAsPublished = true, true
		}
		if failure := c.subscribe(options, uint32(valueOf(r.Properties.SubscriptionIdentifier))); failure.code != codeSuccess {
			codes[i] = byte(failure.code)
			if failure.code == codeQuotaExceeded || tooLong(options.Topic) {
				c.door.o.Ingest.Exceeded("subscriptions", c.session.id, "a subscription was rejected: "+failure.text)
			}
			c.door.warn("MQTT subscription rejected", "client", c.session.id, "filter", clip(options.Topic), "err", failure)
		}
	}
	if err = c.confirm(c.suback(r.PacketID, codes)); err == nil {
		c.session.outbox.setPaused(false)
	}
	return err
}

// subscribe adds or replaces a subscription, and queues its retained messages. Rights are checked
// for each message, because one filter may span local topics.
func (c *connection) subscribe(options packets.SubOptions, id uint32) reason {
	d, s := c.door, c.session
	isNew := s.subscriptions[options.Topic] == nil
	switch _, valid := topicFilter(options.Topic); {
	case !valid:
		return reason{codeBadFilter, "the topic filter is invalid, too long or too deep"}
	case isNew && len(s.subscriptions) >= maxSubscriptions:
		return reason{codeQuotaExceeded, "the session has too many subscriptions"}
	case isNew && !d.makeSpace(d.tree.full, (*session).hasSubscriptions, "there are too many subscriptions"):
		return reason{codeQuotaExceeded, "the server has too many subscriptions"}
	}
	sub := d.addSubscription(s, options, id)
	s.saved.Subscribe(sub.savedForm())
	wanted := options.RetainHandling == packets.RetainSendOnSubscribe || options.RetainHandling == packets.RetainSendOnSubscribeIfNew && isNew
	if wanted && !sub.shared() {
		d.retained.each(sub.filter, func(p *publication) {
			if may, _ := d.mayRead(s, p); may {
				m := delivery{publication: p, retained: true}
				m.apply(sub)
				d.offer(s, m)
			}
		})
	}
	return reason{}
}

func (s *session) hasSubscriptions() bool { return len(s.subscriptions) > 0 }

func (d *Door) addSubscription(s *session, o packets.SubOptions, id uint32) *subscription {
	sub := &subscription{session: s, filter: o.Topic, id: id, qos: o.QoS, noLocal: o.NoLocal, retainAsPublished: o.RetainAsPublished}
	if s.subscriptions == nil {
		s.subscriptions = map[string]*subscription{}
	}
	if sub.shared() {
		d.groups.join(sub, s.subscriptions[sub.filter])
	}
	d.tree.add(sub, s.subscriptions[sub.filter])
	s.subscriptions[sub.filter] = sub
	return sub
}

func (d *Door) removeSubscription(sub *subscription) {
	if d.tree.remove(sub); sub.shared() {
		d.groups.leave(sub)
	}
	delete(sub.session.subscriptions, sub.filter)
}

func (c *connection) handleUnsubscribe(body []byte) error {
	r, err := decodeUnsubscribe(c.version, body)
	if err != nil {
		return err
	}
	defer c.pauseReading()()
	c.inbox.settleUnlessBlocked()
	s, codes := c.session, make([]byte, len(r.Topics))
	for i, filter := range r.Topics {
		sub := s.subscriptions[filter]
		if sub == nil {
			codes[i] = byte(codeNoSubscription)
			continue
		}
		c.door.removeSubscription(sub)
		s.saved.Unsubscribe(filter)
	}
	return c.confirm(c.unsuback(r.PacketID, codes))
}

// confirm sends a response once the changes of the session are durable.
func (c *connection) confirm(response []byte) error {
	if c.session.saved != nil {
		if err := c.syncSessions(); err != nil {
			return err
		}
	}
	_ = c.write(response)
	return nil
}
