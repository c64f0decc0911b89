package mqtt

import (
	"container/list"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/storage/mqttstate"
)

// A sessionKey is a client id and its user. Users who have the same id do not affect each other.
type sessionKey struct{ id, user string }

// A session is the state of a user's client id. It has at most one holder at a time: a connection, or a
// goroutine that publishes its will or ends it. So everything under one key happens in order.
type session struct {
	sessionKey
	saved   *mqttstate.Session // nil unless the session is persistent
	outbox  outbox
	groups  []*group    // guarded by groups.mu
	inGroup atomic.Bool // groups is not empty

	// Only for the holder. Without one, sessionTable.mu allows reading.
	subscriptions map[string]*subscription // by filter
	receipts      map[uint16]receipt       // of inbound QoS 2 packet ids
	will          *will                    // waits for its delay
	left          time.Time                // when the client disconnected
	expiry        time.Duration            // counted from then

	// Guarded by sessionTable.mu.
	held      bool
	interrupt func()        // asks the holder to finish; may be nil
	released  chan struct{} // nil unless another goroutine waits for the session
	absence   *list.Element // nil while the client is connected
	timer     *time.Timer
}

func (d *Door) newSession(id, user string, saved *mqttstate.Session) *session {
	return &session{sessionKey: sessionKey{id, user}, saved: saved, outbox: outbox{budget: &d.queued, saved: saved}}
}

// join ends the connection with which c's user has a client id, and returns the session for c, which then holds it.
// All changes of the session store are durable on return.
func (d *Door) join(c *connection, id string, clean bool) (s *session, present bool, err error) {
	s = d.sessions.acquire(sessionKey{id, c.client.User})
	changed := s.saved != nil || c.expiry > 0
	if present = s.saved != nil && !clean; present {
		s.saved.Connect(c.expiry)
	} else {
		s = d.renew(s, c)
	}
	d.unstoredWills.end(s.sessionKey)
	d.sessions.setInterrupt(s, c.yield)
	if !changed {
		return s, false, nil
	}
	if err = d.saveJoin(c, s); err == nil {
		s.will = nil
		return s, present, nil
	}
	if present { // the client is still absent, and its delayed will stays due
		s.saved.SetWill(s.will.savedForm())
		s.saved.Disconnect(s.expiry)
		d.review(s)
	} else {
		d.leave(s, nil, 0)
	}
	return nil, false, reason{codeUnavailable, err.Error()}
}

// renew ends a held session, and returns a new one for c in its place.
func (d *Door) renew(old *session, c *connection) *session {
	d.end(old)
	var saved *mqttstate.Session
	if c.expiry > 0 {
		saved = d.store.Create(old.id, c.client.User, c.expiry)
	}
	s := d.newSession(old.id, c.client.User, saved)
	if d.sessions.replace(old, s) > 2*d.o.MaxConnections { // a restart makes all clients absent
		d.evict(0)
	}
	return s
}

func (d *Door) saveJoin(c *connection, s *session) error {
	timeout := time.AfterFunc(connectTimeout, func() { c.hangUp(reason{codeUnavailable, errNotSaved.text}) })
	defer timeout.Stop()
	if s.saved != nil {
		s.saved.SetPeer(c.client.Addr.String())
		s.saved.SetWill(c.will.savedForm())
	}
	if err := s.saved.Resolve(c.reading); err != nil {
		return err
	}
	return d.store.Sync(c.reading)
}

// leave releases the session of a connection that has ended. w may be nil.
func (d *Door) leave(s *session, w *will, expiry time.Duration) {
	s.will, s.left, s.expiry = w, time.Now(), expiry
	if w == nil {
		s.saved.SetWill(nil)
	}
	s.saved.Disconnect(expiry)
	if d.review(s); expiry > 0 {
		d.evict(d.o.MaxConnections)
	}
}

// review publishes the will of an absent client and ends its session if those are due. It releases the session.
func (d *Door) review(s *session) {
	if s.will != nil && time.Since(s.left) >= s.will.delay {
		d.publishWill(s)
	}
	if time.Since(s.left) < s.expiry {
		d.park(s)
		return
	}
	if s.expiry > 0 {
		d.dropQueue(s, "it has expired")
	}
	d.end(s)
	d.sessions.remove(s)
}

// park releases the session of an absent client until its will or its end is due.
func (d *Door) park(s *session) {
	due := s.expiry
	if s.will != nil {
		due = min(due, s.will.delay)
	}
	d.sessions.park(s, due-time.Since(s.left), d.review)
}

// evict ends the session whose client left first, if more than limit clients are absent. It ends none
// during a stop, which makes all clients absent.
func (d *Door) evict(limit int) {
	if d.connections.isStopping() {
		return
	}
	if s := d.sessions.acquireOldest(limit); s != nil {
		d.displace(s, "more clients are absent than max_connections")
	}
}

// dropQueue reports the queued messages of a session that ends without its client having asked for that.
func (d *Door) dropQueue(s *session, why string) {
	count := 0
	s.outbox.removeIf(func(p *delivery) bool {
		if !p.expired() {
			count++
			d.drops.add(notDelivered, p.publication, s.id)
		}
		return true
	})
	if count > 0 {
		d.warnOf("MQTT session ended with undelivered messages", why, "client", s.id, "messages", count)
	}
}

// end publishes the pending will of a held session and deletes its content.
func (d *Door) end(s *session) {
	d.empty(s)
	if s.will != nil {
		d.publishWill(s)
	}
	s.saved.Delete()
	d.free(s)
}

// empty removes the subscriptions of a held session that ends, and settles its commands and the messages of its groups.
func (d *Door) empty(s *session) {
	for _, sub := range s.subscriptions {
		d.removeSubscription(sub)
	}
	s.outbox.removeIf(func(m *delivery) bool {
		if m.shared != nil { // of QoS 2 and sent, so that no other member may get it
			d.drops.add(notDelivered, m.publication, s.id)
		}
		switch {
		case m.id != 0: // the client may have it
			m.Command.end(outcome.Untraced)
		case !m.Command.expired():
			m.Command.end(outcome.Missed)
		}
		return m.shared != nil || m.Command != nil
	})
}

// free releases the memory of a session, and leaves the session store as it is.
func (d *Door) free(s *session) {
	for _, sub := range s.subscriptions {
		d.tree.remove(sub)
	}
	d.receipts.Add(-int64(len(s.receipts)))
	s.subscriptions, s.receipts = nil, nil
	s.outbox.close()
}
