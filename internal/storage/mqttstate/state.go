package mqttstate

import (
	"cmp"
	"maps"
	"slices"
)

// state is the result of all changes so far. The running store and the loader build it with the same apply.
type state struct {
	mark     string
	feeds    map[string]string
	sessions map[uint64]*Session
	clients  map[clientKey]*Session
	messages map[uint64]*Message
	lastID   uint64 // of sessions, messages and deliveries
}

// A clientKey has at most one session.
type clientKey struct{ id, user string }

func newState() *state {
	return &state{feeds: map[string]string{}, sessions: map[uint64]*Session{}, clients: map[clientKey]*Session{}, messages: map[uint64]*Message{}}
}

func (t *state) newID() uint64 {
	t.lastID++
	return t.lastID
}

// apply performs a change. It ignores a change of a session or delivery that does not exist.
func (t *state) apply(c *change) {
	t.lastID = max(t.lastID, c.session, c.messageID, uint64(c.delivery.ID))
	switch c.kind {
	case kindMark:
		t.mark = c.text
	case kindFeed:
		t.feeds[c.name] = c.text
	case kindMessage:
		c.message.id, c.message.refs = c.messageID, 0
		t.messages[c.messageID] = c.message
	case kindCreate:
		t.remove(t.clients[clientKey{c.name, c.text}])
		t.remove(t.sessions[c.session])
		s := &Session{id: c.session, clientID: c.name, user: c.text, expiry: c.expiry}
		t.sessions[s.id], t.clients[clientKey{s.clientID, s.user}] = s, s
	default:
		if s := t.sessions[c.session]; s != nil {
			t.applyToSession(s, c)
		}
	}
}

func (t *state) applyToSession(s *Session, c *change) {
	if m := c.referencedMessage(); m != nil {
		m.refs++
	}
	if c.kind == kindSent {
		s.lastPacketID = c.delivery.PacketID
	}
	switch c.kind {
	case kindDelete:
		t.remove(s)
	case kindPresence:
		s.expiry, s.left = c.expiry, c.left
	case kindPeer:
		s.peer = c.text
	case kindWill:
		t.release(s.will.Message)
		s.will = c.will
	case kindSubscribe:
		put(&s.subscriptions, c.subscription.Filter, c.subscription)
	case kindUnsubscribe:
		drop(&s.subscriptions, c.name)
	case kindEnqueue:
		put(&s.deliveries, c.delivery.ID, c.delivery)
	case kindReceipt:
		put(&s.receipts, c.packetID, c.receipt)
	case kindEndReceive:
		drop(&s.receipts, c.packetID)
	default:
		if d, ok := s.deliveries[c.delivery.ID]; ok {
			t.applyToDelivery(s, d, c)
		}
	}
}

func (t *state) applyToDelivery(s *Session, d Delivery, c *change) {
	switch c.kind {
	case kindSent:
		d.PacketID = c.delivery.PacketID
		s.deliveries[d.ID] = d
	case kindReleased:
		t.release(d.Message)
		d.Message, d.Released = nil, true
		s.deliveries[d.ID] = d
	default:
		t.release(d.Message)
		drop(&s.deliveries, d.ID)
	}
}

func (t *state) remove(s *Session) {
	if s == nil {
		return
	}
	t.release(s.will.Message)
	for _, d := range s.deliveries {
		t.release(d.Message)
	}
	s.will, s.subscriptions, s.deliveries, s.receipts = Will{}, nil, nil, nil
	delete(t.sessions, s.id)
	delete(t.clients, clientKey{s.clientID, s.user})
}

func (t *state) release(m *Message) {
	if m == nil {
		return
	}
	if m.refs--; m.refs == 0 {
		delete(t.messages, m.id)
	}
}

// snapshot calls emit with changes that rebuild the state.
func (t *state) snapshot(emit func(change)) {
	emit(change{kind: kindMark, text: t.mark})
	for topic, position := range t.feeds {
		emit(change{kind: kindFeed, name: topic, text: position})
	}
	for id, m := range t.messages {
		emit(change{kind: kindMessage, messageID: id, message: m})
	}
	for id, s := range t.sessions {
		emit(change{kind: kindCreate, session: id, name: s.clientID, text: s.user, expiry: s.expiry})
		emit(change{kind: kindPresence, session: id, expiry: s.expiry, left: s.left})
		emit(change{kind: kindPeer, session: id, text: s.peer})
		emit(change{kind: kindWill, session: id, will: s.will})
		for _, sub := range s.subscriptions {
			emit(change{kind: kindSubscribe, session: id, subscription: sub})
		}
		for _, d := range s.deliveries {
			emit(change{kind: kindEnqueue, session: id, delivery: d})
		}
		if s.lastPacketID != 0 { // no delivery has the id 0
			emit(change{kind: kindSent, session: id, delivery: Delivery{PacketID: s.lastPacketID}})
		}
		for packetID, r := range s.receipts {
			emit(change{kind: kindReceipt, session: id, packetID: packetID, receipt: r})
		}
	}
}

// export returns a copy of the sessions' content, sorted by client id and user.
func (t *state) export() (sessions []RestoredSession) {
	order := func(a, b *Session) int {
		return cmp.Or(cmp.Compare(a.clientID, b.clientID), cmp.Compare(a.user, b.user))
	}
	for _, s := range slices.SortedFunc(maps.Values(t.clients), order) {
		r := RestoredSession{Session: s, ClientID: s.clientID, User: s.user, Peer: s.peer, Expiry: s.expiry, Left: s.left, Receipts: maps.Clone(s.receipts)}
		r.LastPacketID = s.lastPacketID
		if will := s.will; will.Message != nil {
			r.Will = &will
		}
		r.Subscriptions = slices.SortedFunc(maps.Values(s.subscriptions), func(a, b Subscription) int { return cmp.Compare(a.Filter, b.Filter) })
		r.Deliveries = slices.SortedFunc(maps.Values(s.deliveries), func(a, b Delivery) int { return cmp.Compare(a.ID, b.ID) })
		sessions = append(sessions, r)
	}
	return sessions
}

func put[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[key] = value
}

// drop deletes a key, and frees a map that has become empty, because maps never shrink.
func drop[K comparable, V any](m *map[K]V, key K) {
	if delete(*m, key); len(*m) == 0 {
		*m = nil
	}
}
