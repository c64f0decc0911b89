package jetstream

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

const (
	// startGrace is how long a caller waits for a driver that is started at the same time.
	startGrace = time.Second
	// reconnectGrace is how long after the loss of a connection Share waits for the next one.
	reconnectGrace = 5 * time.Second
	// guestGrace is how long a connection outlasts its driver, so that guests can acknowledge what they have.
	guestGrace = 2 * time.Second
)

// Share lends the publishing connection, because each further one would cost the server's pings. Until release is
// called, onError gets each denied publish of any user of the connection, and the cause of its end; it must not
// block. The caller must neither close the connection nor set its handlers. All results are nil if the driver
// does not run.
func (s *Driver) Share(ctx context.Context, onError func(error)) (nc *nats.Conn, release func(), err error) {
	if !s.awaitFirstAttempt(ctx) {
		return nil, nil, nil
	}
	s.awaitReconnect(ctx)
	c, err := s.connected()
	if err != nil {
		return nil, nil, err
	}
	release = c.guests.add(onError)
	if err := context.Cause(c.alive); err != nil { // it may have ended before the guest was added
		release()
		return nil, nil, err
	}
	return c.nc, release, nil
}

// awaitFirstAttempt waits for the outcome of the first connection, and reports whether the driver runs.
func (s *Driver) awaitFirstAttempt(ctx context.Context) (runs bool) {
	wake.SleepOr(ctx, startGrace, s.tried)
	if s.down.Load() == &errNotRunning {
		return false
	}
	wake.SleepOr(ctx, wake.Forever, s.tried)
	return true
}

// awaitReconnect gives the driver time to replace a connection that it has just lost, so that a guest does not
// begin to back off.
func (s *Driver) awaitReconnect(ctx context.Context) {
	for lost := s.lost.Load(); lost != nil && s.conn.Load() == nil && time.Since(lost.at) < reconnectGrace; {
		if !wake.Sleep(ctx, reconnectGrace/50) {
			return
		}
	}
}

// guests are the borrowers of a connection. The mutex is a leaf.
type guests struct {
	arrived wake.Signal // wakes watchSilence

	mu  sync.Mutex
	all map[chan struct{}]func(error) // by a channel that is closed at the release
}

func (g *guests) add(onError func(error)) (release func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	released := make(chan struct{})
	g.all[released] = onError
	g.arrived.Notify()
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.all, released)
		close(released)
	}
}

func (g *guests) snapshot() map[chan struct{}]func(error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.all)
}

func (g *guests) tell(err error) {
	for _, onError := range g.snapshot() {
		onError(err)
	}
}

// closeAfterGuests closes the connection when its guests have left, or after guestGrace.
func (c *natsConn) closeAfterGuests() {
	grace, cancel := context.WithTimeout(c.alive, guestGrace)
	defer cancel()
	for released := range c.guests.snapshot() {
		select {
		case <-released:
		case <-grace.Done():
		}
	}
	c.close(nats.ErrConnectionClosed)
}
