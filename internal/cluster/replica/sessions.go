package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A session is a master's connection to one slave.
type session struct {
	peer   wire.Peer
	store  string
	member *member
	// more is notified when there may be something to send.
	more      wake.Signal
	wantsRole atomic.Bool
	end       context.CancelCauseFunc
	gone      chan struct{} // closed once the slave has left the set
}

// repeatWithin is the time within which a session that ends without progress repeats the previous failure.
const repeatWithin = 10 * time.Second

// A departure says how the last session of a slave ended.
type departure struct {
	at     time.Time
	acked  int64
	reason string
	// reported says that the reason is the slave's own.
	reported bool
}

// sessions are the connections of a master.
type sessions struct {
	running sync.WaitGroup

	mu         sync.Mutex
	closed     bool
	list       []*session // replaced, never changed in place
	departures map[int64]departure
}

// runSession registers a slave and calls serve, whose context ends when the session must. It returns why the session ended.
func (m *master) runSession(peer wire.Peer, store string, serve func(context.Context, *session) error) error {
	ctx, end := context.WithCancelCause(m.ctx)
	defer end(nil)
	s := &session{peer: peer, store: store, more: wake.NewSignal(), end: end, gone: make(chan struct{})}
	defer close(s.gone)
	s.member = m.set.add(m.setStore.copyOf(peer.ID, store), end)
	defer m.set.remove(s.member)
	// One slave must never count twice, so its earlier session has to end first.
	earlier, err := m.sessions.add(s)
	for ; earlier != nil; earlier, err = m.sessions.add(s) {
		earlier.end(errors.New("the slave connected again"))
		<-earlier.gone
	}
	if err != nil {
		return err
	}
	defer m.sessions.running.Done()
	end(serve(ctx, s))
	err = context.Cause(ctx)
	_, reported := errors.AsType[wire.Rejection](err)
	if m.sessions.remove(s, departure{time.Now(), m.set.view(s.member).acked.log, err.Error(), reported}) && m.ctx.Err() == nil {
		m.r.log.Warn("slave disconnected", "slave", peer.ID, "address", peer.Address, "err", err)
	}
	return err
}

// add registers a session, unless it returns an error or an earlier session of the same slave.
func (t *sessions) add(s *session) (earlier *session, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.closed:
		return nil, errHalted
	case len(t.list) >= wire.MaxPeers:
		return nil, fmt.Errorf("the master already has %d slaves", wire.MaxPeers)
	}
	for _, other := range t.list {
		switch {
		case other.peer.ID != s.peer.ID || s.peer.ID == apacheID:
		case other.store == s.store && other.peer == s.peer:
			return other, nil
		default:
			return nil, fmt.Errorf("the slave at %s already has replication.id %d", other.peer.Address, s.peer.ID)
		}
	}
	t.list = append(slices.Clip(t.list), s)
	t.running.Add(1)
	return nil, nil
}

// remove ends a session. It reports whether the departure is new, and so worth a log line. A slave that
// keeps failing often resets the connection before its reason arrives, so other reasons do not replace its own.
func (t *sessions) remove(s *session, d departure) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.list = slices.DeleteFunc(slices.Clone(t.list), func(other *session) bool { return other == s })
	if t.departures == nil || len(t.departures) > 4*wire.MaxPeers {
		t.departures = map[int64]departure{}
	}
	last := t.departures[s.peer.ID]
	repeated := last.acked == d.acked && d.at.Sub(last.at) < repeatWithin
	if repeated && last.reported && !d.reported {
		d.reason, d.reported = last.reason, true
	}
	t.departures[s.peer.ID] = d
	return !repeated || d.reported && !last.reported
}

func (t *sessions) connected() []*session {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.list
}

func (t *sessions) lastDeparture(id int64) departure {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.departures[id]
}

// absence returns how long a slave has had no session, counted from since if it never had one.
func (t *sessions) absence(id int64, since time.Time) time.Duration {
	if slices.ContainsFunc(t.connected(), func(s *session) bool { return s.peer.ID == id }) {
		return 0
	}
	if d := t.lastDeparture(id); !d.at.IsZero() {
		since = d.at
	}
	return time.Since(since)
}

func (t *sessions) notify() {
	for _, s := range t.connected() {
		s.more.Notify()
	}
}

// close rejects new sessions and waits for the running ones, whose contexts have ended.
func (t *sessions) close() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.running.Wait()
}
