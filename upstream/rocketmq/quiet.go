package rocketmq

import (
	"context"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/protocol"
)

// After a pause, the connections for messages and to the name server are closed, or a NAT device has forgotten them.
// New ones would cost twenty times as much as a small message. So the session with a Sluice broker, which is kept
// alive anyway, carries the check of the routes, and then the requests until one fails or does not fit.

const (
	// quietAfter is the time for which any NAT device is trusted to keep a connection.
	quietAfter = 30 * time.Second
	// sessionBytes bounds the requests in flight on a session, behind which its keep-alives wait.
	sessionBytes = 8 << 10
	// probeGrace is how long a probe may take beyond two usual round trips.
	probeGrace = 500 * time.Millisecond
)

// sessionNetwork gives each connection of the client a meter that counts and joins its writes, and never closes it.
type sessionNetwork struct{ *link.Link }

func (n sessionNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return n.Connect(ctx, addr, nil, link.NewMeter(24*time.Hour))
}

func (s *session) meter() *link.Meter { return link.MeterOf(s.conn.Socket()) }

func (s *session) silence() time.Duration { return link.SocketOf(s.conn.Socket()).Silence() }

// usableSession returns the session with a Sluice broker, unless that has just missed a probe.
func (c *brokerConn) usableSession() *session {
	s := c.session()
	if s == nil || !s.long {
		return nil
	}
	if at := s.missedAt.Load(); at != nil && time.Since(*at) < quietAfter {
		return nil
	}
	return s
}

// probe sends a keep-alive that a message waits for, and returns nil unless the response comes promptly. The session
// stays, because it may only be slow.
func (s *session) probe(ctx context.Context, req *protocol.Command) *protocol.Command {
	ctx, cancel := context.WithTimeout(ctx, probeGrace+2*time.Duration(s.roundTrip.Load()))
	defer cancel()
	resp, err := s.conn.Call(ctx, req)
	if err != nil || resp.Err() != nil {
		s.missedAt.Store(new(time.Now()))
		return nil
	}
	return resp
}

// askChanges implements client.Options.AskChanges. It asks the broker that was used last, so that the response also
// shows that the next message can take its session.
func (s *Driver) askChanges(since uint64) *protocol.Command {
	c := s.lastUsed.Load()
	if c == nil {
		return nil
	}
	session := c.usableSession()
	if session == nil || session.hasNoChanges.Load() {
		return nil
	}
	req := c.heartbeatRequest()
	req.AddField(lookup.FieldChanges, strconv.FormatUint(since, 10))
	resp := session.probe(context.Background(), req)
	if resp != nil {
		_, has := resp.Fields.Get(lookup.FieldChanges)
		session.hasNoChanges.Store(!has)
		// The requests that have waited for this response share one write, as they would have in their tick.
		time.AfterFunc(2*time.Millisecond, s.link.Cork())
	}
	return resp
}

// quietState says which connection a broker's requests take. All requests in flight take the same one, so none
// overtakes another.
type quietState struct {
	choosing longlock.Mutex
	via      atomic.Pointer[session] // nil for the connection for messages
	space    *semaphore.Weighted     // what is left of sessionBytes
	inFlight atomic.Int64
	endedAt  atomic.Pointer[time.Time] // of the last request
}

func (q *quietState) init() {
	q.space = semaphore.NewWeighted(sessionBytes)
	q.endedAt.Store(new(time.Now()))
}

// borrowSession returns the session that a request of size bytes takes, or nil. quietState.end must follow.
func (c *brokerConn) borrowSession(ctx context.Context, size int) *session {
	q := &c.quiet
	q.choosing.Lock()
	defer q.choosing.Unlock()
	c.s.lastUsed.Store(c)
	if q.inFlight.Add(1) == 1 && time.Since(*q.endedAt.Load()) >= quietAfter {
		if s := c.usableSession(); s != nil && s.silence() >= quietAfter {
			s.probe(ctx, c.heartbeatRequest())
		}
		q.via.Store(c.usableSession())
		// What has silenced or ended the session has probably dropped the other connection too.
		if s := c.kept.Load(); s != nil && s.long && q.via.Load() == nil {
			c.s.remotes[0].CloseConn(c.addr)
		}
	}
	s := q.via.Load()
	if s != nil && s == c.usableSession() && q.space.TryAcquire(int64(size)) {
		return s
	}
	// Leave the session, once its requests have ended.
	q.via.Store(nil)
	if q.space.Acquire(ctx, sessionBytes) == nil { // else the request fails too
		q.space.Release(sessionBytes)
	}
	return nil
}

// end records the outcome of a request. via is the result of borrowSession.
func (q *quietState) end(via *session, size int, err error) {
	if err != nil {
		q.via.Store(nil)
	}
	if via != nil {
		q.space.Release(int64(size))
	}
	q.endedAt.Store(new(time.Now()))
	q.inFlight.Add(-1)
}
