package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A broker can only lose acknowledged messages across a restart, which ends its session. A Sluice broker is then
// asked for one cursor, and for all if its process is new. For other brokers see plainloss.go.

const (
	// contactInterval is the time between the passes that start a session with a broker that has cursors.
	contactInterval = 50 * time.Second
	// unroutedFor is how long after its last use a broker is checked without a route. It is Apache's default retention.
	unroutedFor = 72 * time.Hour
)

var errNotRouted = errors.New("the broker is not in the route")

// Questions implements forward.Auditor.
func (s *Driver) Questions() forward.Questions {
	return forward.Questions{
		FindCursor: s.findCursor, Doubts: s.doubts, ReadEnd: s.readEnd, Queued: isQueued, Parallel: 32,
		// The pass that follows an inspection makes the contact.
		Inspect:        func(context.Context) {},
		NextInspection: s.nextContact,
	}
}

// nextContact returns the zero time if each broker with cursors has had a session.
func (s *Driver) nextContact(last, _ time.Time) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.processes {
		if p.session == nil {
			return last.Add(contactInterval)
		}
	}
	return time.Time{}
}

// A brokerProcess is the server that has last responded under a broker's name.
type brokerProcess struct {
	conn    *brokerConn
	session *session // of conn at that time, or nil
	boot    int64
}

// current reports whether the process is known to run still.
func (p *brokerProcess) current() bool {
	return p.session != nil && !p.session.conn.Closed()
}

func (s *Driver) process(broker string) brokerProcess {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.processes[broker]
}

// setProcess records which process has returned a cursor.
func (c *brokerConn) setProcess(broker string, boot int64) {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	if boot != c.s.processes[broker].boot {
		c.s.AuditNow()
	}
	c.s.processes[broker] = brokerProcess{conn: c, session: c.session(), boot: boot}
}

func (s *Driver) findCursor(ctx context.Context, q *forward.CursorQuery) (_ forward.ReadCursor, err error) {
	broker, topic := q.Site.Broker, cmp.Or(q.Note.Target.Topic, q.Note.Source.Topic)
	known, foreign := s.process(broker), q.Site.Cluster != s.cluster
	conn, routed := known.conn, true
	switch {
	case foreign && q.LeftAt != 0:
		return nil, nil
	case !known.current():
		var fallback string
		if !foreign {
			fallback = fallbackAddr(q.Site.Addr, time.Unix(q.LeftAt, 0))
		}
		conn, routed, err = s.reach(ctx, broker, topic, fallback)
	case q.Site.Boot == known.boot:
		return nil, nil
	}
	return func() (forward.Cursor, error) {
		c, err := conn.openCursor(ctx, q.Note, topic, q.Site.Cursor)
		switch {
		case codeOf(err) == protocol.NoPermission: // asking again would not help
			return forward.Cursor{Boot: known.boot}, forward.ErrNoCursor
		case errors.Is(err, forward.ErrNoCursor), err == nil && !routed && !conn.isBrokerOf(&q.Site, &c): // another server has the address
			return c, errNotRouted
		case err != nil:
			return c, err
		}
		conn.setProcess(broker, c.Boot)
		if !q.Site.Continues(s.cluster, broker, &c) {
			return c, forward.ErrNoCursor
		}
		return c, nil
	}, err
}

// fallbackAddr returns where to check a broker that has left the route, or "" to leave it unchecked.
func fallbackAddr(addr string, lastUse time.Time) string {
	if time.Since(lastUse) > unroutedFor && clock.IsSet(lastUse) {
		return ""
	}
	return addr
}

// reach starts a session with a broker of a topic. If the route lacks that broker, it uses fallback, unless that is
// empty or now belongs to another broker.
func (s *Driver) reach(ctx context.Context, broker, topic, fallback string) (conn *brokerConn, routed bool, err error) {
	route, err := s.client.RefreshRoute(ctx, topic)
	if err != nil {
		route, err = s.producer.Route(ctx, topic) // an empty broker has lost the topic too
	}
	if errors.Is(err, client.ErrTopicNotFound) {
		route = new(client.Route)
	} else if err != nil {
		return nil, false, err
	}
	addr, routed := route.Master(broker)
	reused := slices.ContainsFunc(route.Write, func(other protocol.MessageQueue) bool {
		addr, _ := route.Master(other.BrokerName)
		return addr == fallback
	})
	if !routed && (fallback == "" || reused) {
		return nil, false, errNotRouted
	}
	conn = s.conn(cmp.Or(addr, fallback))
	return conn, routed, conn.keep(ctx)
}
