package grpcapi

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/remoting"
)

const (
	// sessionLinger is how long a session outlives its last call. SDKs send a heartbeat at least every 30 s.
	sessionLinger = 45 * time.Second
	// streamLinger takes its place for a client whose telemetry stream has ended, as it does when the client crashes.
	streamLinger = 10 * time.Second
)

// A sessionTable has the session of each client.
type sessionTable struct {
	mu      sync.Mutex
	open    map[identity]*session
	shared  map[identity]*session
	closed  bool
	running sync.WaitGroup // of sessions and their calls
}

// sessionUse is the part of a session that its table's mutex guards.
type sessionUse struct {
	calls  int
	parked int         // calls that do not use the session now, and do not delay its end
	idle   *time.Timer // runs while there are neither
	linger time.Duration

	members []*session // of a shared session, which ends with the last; see nextProducer for their order
}

// enter returns the session of a call, which it starts if there is none. The caller must call leave.
func (t *sessionTable) enter(c *call, client identity) (*session, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.open[client]
	switch {
	case t.closed:
		return nil, failf(rmqv2.Code_INTERNAL_SERVER_ERROR, "the server is stopping")
	case s != nil:
		s.use.idle.Stop()
	case len(t.open) >= remoting.DefaultMaxConns:
		return nil, failf(rmqv2.Code_TOO_MANY_REQUESTS, "%d clients are connected, as many as may be", len(t.open))
	default:
		s = t.startLocked(c, client)
	}
	s.use.calls++
	t.running.Add(1)
	return s, nil
}

func (t *sessionTable) startLocked(c *call, client identity) *session {
	if t.open == nil {
		t.open, t.shared = map[identity]*session{}, map[identity]*session{}
	}
	rights := client
	rights.clientID = ""
	if client.password == "" { // source addresses count only in the rules of an authenticated user
		rights.host = netip.Addr{}
	}
	if t.shared[rights] == nil {
		t.shared[rights] = newSession(c, rights, nil)
	}
	s, stopping := newSession(c, client, t.shared[rights]), c.stopping
	s.shared.use.members = append(s.shared.use.members, s)
	s.use.linger = sessionLinger
	s.use.idle = time.AfterFunc(sessionLinger, func() { t.expire(s) })
	s.use.idle.Stop()
	t.open[client] = s
	t.running.Add(1)
	context.AfterFunc(s.ctx, func() {
		defer t.running.Done()
		s.close(stopping)
		if t.leaveShared(s) {
			s.shared.end()
			s.shared.close(stopping)
		}
	})
	return s
}

// leaveShared removes a session from its shared session, and reports whether it was the last.
func (t *sessionTable) leaveShared(s *session) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	use := &s.shared.use
	use.members = slices.DeleteFunc(use.members, func(m *session) bool { return m == s })
	if len(use.members) == 0 {
		delete(t.shared, s.shared.identity)
	}
	return len(use.members) == 0
}

// nextProducer returns the stream of one of a shared session's producers of a topic, or nil. They take turns.
func (t *sessionTable) nextProducer(shared *session, topic string) *telemetryStream {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, s := range shared.use.members {
		if stream := s.member.stream.Load(); stream != nil && s.terminated.Err() == nil && s.member.sendsTo(topic) {
			shared.use.members = append(slices.Delete(shared.use.members, i, i+1), s)
			return stream
		}
	}
	return nil
}

func (t *sessionTable) leave(s *session) {
	defer t.running.Done()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leaveLocked(s)
}

func (t *sessionTable) leaveLocked(s *session) {
	switch s.use.calls--; {
	case s.use.calls > 0:
	case t.open[s.identity] != s:
		s.end()
	case s.use.parked == 0:
		s.use.idle.Reset(s.use.linger)
	}
}

// park runs wait, during which a call keeps its session from expiring, but not from being removed. If it
// returns false, that has happened, and the call must not use the session any more.
func (t *sessionTable) park(s *session, wait func()) bool {
	t.mu.Lock()
	s.use.parked++
	s.use.linger = streamLinger
	t.leaveLocked(s)
	t.mu.Unlock()
	wait()
	t.mu.Lock()
	defer t.mu.Unlock()
	s.use.parked--
	s.use.calls++
	return t.open[s.identity] == s
}

func (t *sessionTable) expire(s *session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.use.calls+s.use.parked == 0 {
		t.removeLocked(s)
	}
}

// remove makes a session end with its last call. Further calls of its client get a new one.
func (t *sessionTable) remove(s *session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.removeLocked(s)
}

func (t *sessionTable) removeLocked(s *session) {
	if t.open[s.identity] == s {
		delete(t.open, s.identity)
	}
	if s.use.calls == 0 {
		s.use.idle.Stop()
		s.end()
	}
}

// close ends all sessions, and waits for them and their calls.
func (t *sessionTable) close() {
	t.mu.Lock()
	t.closed = true
	for _, s := range t.open {
		t.removeLocked(s)
	}
	t.mu.Unlock()
	t.running.Wait()
}
