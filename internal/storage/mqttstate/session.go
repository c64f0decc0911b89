package mqttstate

import "time"

// A Session records the changes of one persistent session. Its methods are safe for concurrent use, and only
// Resolve waits. They do nothing on a deleted session or on nil, which can stand for a session that is not persistent.
type Session struct {
	store *Store
	id    uint64

	// Store.mu guards the rest.
	clientID, user string
	peer           string
	expiry         time.Duration
	left           time.Time // zero while connected
	will           Will
	subscriptions  map[string]Subscription
	deliveries     map[DeliveryID]Delivery
	lastPacketID   uint16
	receipts       map[uint16]Receipt
}

// Create starts a session whose client is connected. It replaces a session with the same client id and user.
func (st *Store) Create(clientID, user string, expiry time.Duration) *Session {
	st.mu.Lock()
	defer st.mu.Unlock()
	id := st.state.newID()
	st.record(&change{kind: kindCreate, session: id, name: clientID, text: user, expiry: expiry})
	s := st.state.sessions[id]
	s.store = st
	return s
}

// Exists reports whether the session is neither nil nor deleted.
func (s *Session) Exists() bool {
	if s == nil {
		return false
	}
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	return s.store.state.sessions[s.id] != nil
}

// Delete ends the session.
func (s *Session) Delete() { s.record(&change{kind: kindDelete}) }

// Connect notes that the client has resumed the session.
func (s *Session) Connect(expiry time.Duration) {
	s.record(&change{kind: kindPresence, expiry: expiry})
}

// Disconnect notes that the client has left now. Its connection must store nothing any more.
func (s *Session) Disconnect(expiry time.Duration) {
	if s == nil {
		return
	}
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	s.recordLocked(&change{kind: kindPresence, expiry: expiry, left: time.Now()})
	s.resolveSoonLocked()
}

// SetPeer records where the client has connected from, in an encoding of the caller's choice.
func (s *Session) SetPeer(peer string) { s.record(&change{kind: kindPeer, text: peer}) }

// SetWill replaces the will. Pass nil when it is withdrawn or has been published.
func (s *Session) SetWill(w *Will) {
	c := change{kind: kindWill}
	if w != nil {
		c.will = *w
	}
	s.record(&c)
}

// Subscribe adds a subscription, or replaces the one with the same filter.
func (s *Session) Subscribe(sub Subscription) {
	s.record(&change{kind: kindSubscribe, subscription: sub})
}

// Unsubscribe removes a subscription.
func (s *Session) Unsubscribe(filter string) { s.record(&change{kind: kindUnsubscribe, name: filter}) }

// Enqueue adds a delivery of QoS 1 or 2 and returns its id. The store shares d.Message and d.SubscriptionIDs.
func (s *Session) Enqueue(d Delivery) DeliveryID {
	if s == nil {
		return 0
	}
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	return s.enqueueLocked(d)
}

// Transfer is from.Done(id) and to.Enqueue(d) as one change, of which a crash keeps both parts or none.
func Transfer(from *Session, id DeliveryID, to *Session, d Delivery) (enqueued DeliveryID) {
	if from == nil {
		return to.Enqueue(d)
	}
	from.store.mu.Lock()
	defer from.store.mu.Unlock()
	if to != nil {
		enqueued = to.enqueueLocked(d) // first, so that the message is not written again
	}
	from.recordLocked(&change{kind: kindDone, delivery: Delivery{ID: id}})
	return enqueued
}

func (s *Session) enqueueLocked(d Delivery) DeliveryID {
	d.ID = DeliveryID(s.store.state.newID())
	s.recordLocked(&change{kind: kindEnqueue, delivery: d})
	return d.ID
}

// Sent notes the packet id of a delivery.
func (s *Session) Sent(id DeliveryID, packetID uint16) {
	s.record(&change{kind: kindSent, delivery: Delivery{ID: id, PacketID: packetID}})
}

// Released notes the PUBREC of a delivery, and drops its message.
func (s *Session) Released(id DeliveryID) {
	s.record(&change{kind: kindReleased, delivery: Delivery{ID: id}})
}

// Done removes a delivery that was acknowledged, has expired or was dropped.
func (s *Session) Done(id DeliveryID) { s.record(&change{kind: kindDone, delivery: Delivery{ID: id}}) }

// BeginReceive returns the receipt of an inbound QoS 2 packet id. If the id is free, it records an intent, which
// must be synced before the message is stored. On a nil or deleted session the stage is always Intended.
// The message's checksum lets the caller tell a retransmission from another message with the same packet id.
func (s *Session) BeginReceive(packetID uint16, checksum uint32) Receipt {
	if s == nil {
		return Receipt{}
	}
	st := s.store
	st.mu.Lock()
	defer st.mu.Unlock()
	r, ok := s.receipts[packetID]
	if !ok {
		r.Checksum = checksum
		r.MessageID, r.logOffset = st.log.Reserve()
		s.recordLocked(&change{kind: kindReceipt, packetID: packetID, receipt: r})
	}
	return r
}

// Received notes that the message is stored and enqueued for its subscribers. See Receipt.Awaits.
func (s *Session) Received(packetID uint16, awaits Location) {
	if s == nil {
		return
	}
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	r := Receipt{Stage: Delivered, Checksum: s.receipts[packetID].Checksum, Awaits: awaits}
	s.recordLocked(&change{kind: kindReceipt, packetID: packetID, receipt: r})
}

// EndReceive frees a packet id: after PUBREL, or if the message was rejected and certainly not stored.
// If it is unknown whether it was stored, close the connection and leave the intent to Resolve.
func (s *Session) EndReceive(packetID uint16) {
	s.record(&change{kind: kindEndReceive, packetID: packetID})
}

func (s *Session) record(c *change) {
	if s == nil {
		return
	}
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	s.recordLocked(c)
}

func (s *Session) recordLocked(c *change) {
	st := s.store
	if st.state.sessions[s.id] == nil {
		return
	}
	if m := c.referencedMessage(); m != nil && st.state.messages[m.id] != m {
		st.record(&change{kind: kindMessage, message: m, messageID: st.state.newID()})
	}
	c.session = s.id
	st.record(c)
}
