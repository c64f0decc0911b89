package mqtt

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/upstream/forward"
)

// A server's Receive Maximum bounds the messages of one connection in a round trip. While several sources share a full
// window, further connections are opened, with the client ids ID.2, ID.3 and so on.
const (
	maxConnections = 4
	// The pauses after a further connection has failed, and after the server has shown that it does not want one.
	growPause, unwantedPause = time.Minute, time.Hour
)

var (
	errStopped = errors.New("the sender has stopped")
	errReset   = errors.New("the connection was closed as a recovery step")
	errMoving  = fmt.Errorf("%w: another connection has more room", forward.ErrRestart)
)

// A flow is the batches of one source that are in flight. They share a connection, which keeps them in order.
type flow struct {
	conn    *connection
	batches int         // guarded by Driver.mu
	failed  atomic.Bool // a message is not stored, so later ones would overtake it
}

// primary returns the first connection, which may be closed, or nil.
func (d *Driver) primary() *connection {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.conns[0]
}

func (d *Driver) closeAll(cause error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range d.conns {
		if c != nil {
			c.close(cause)
		}
	}
}

// connected returns the first connection, and opens it if necessary. Concurrent callers share a failed attempt.
func (d *Driver) connected(ctx context.Context) (c *connection, err error) {
	if c = d.primary(); c.open() {
		return c, nil
	}
	err = d.dialing.Do(ctx, func() (err error) {
		var first int
		var stopped bool
		if d.locked(func() { c, first, stopped = d.conns[0], d.preferred, d.stopped }); c.open() {
			return nil
		} else if stopped {
			return errStopped
		}
		c, err = d.open(ctx, first)
		return err
	})
	return c, err
}

// open makes the first connection. No message is published on it before it has its subscriptions and its status.
func (d *Driver) open(ctx context.Context, first int) (*connection, error) {
	state, err := forward.Shared(d.Ledger(), "mqtt", func(where forward.Storage) (*sessionState, error) { return openState(where, d.o.Logger) })
	if err != nil {
		return nil, err
	}
	d.state.Store(state)
	c, err := d.dialAny(ctx, first)
	if err == nil && c.session == nil && c.sessionPresent && state.mayBeSubscribed() { // nobody would take its messages
		c, err = d.restartSession(ctx, c)
	}
	if err != nil {
		return nil, err
	}
	d.o.Logger.Debug("mqtt connected", "server", c.server.Address, "version", c.version, "window", c.window)
	c.backlogStart = d.Ledger().Local().BacklogStart()
	c.turn.Lock()
	defer c.turn.Unlock()
	if err := d.adopt(c); err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { c.close(context.Cause(ctx)) })()
	state.flushOrLog() // the loss of a session shows only once
	if err := c.catchUp(ctx); err != nil {
		return nil, err
	}
	if c.session != nil {
		if err := c.session.begin(ctx); err != nil {
			return nil, err
		}
		d.fetcher.notifyConnected()
	}
	d.startResend(c, state)
	if d.o.StatusTopic == "" {
		return c, nil
	}
	d.announce(c)
	return c, c.failure()
}

// retireAll closes each connection between two messages.
func (d *Driver) retireAll() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range d.conns {
		if !d.stopped && c.open() {
			d.running.Go(c.retire)
		}
	}
}

// adopt runs a new connection.
func (d *Driver) adopt(c *connection) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopped {
		c.close(errStopped)
		return errStopped
	}
	d.conns[c.index], d.preferred = c, slices.Index(d.servers, c.server)
	d.running.Go(c.run)
	return nil
}

// join adds a batch to the flow of its source. leave must follow.
func (d *Driver) join(ctx context.Context, source forward.Source) (*flow, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.flows[source]
	if f == nil {
		d.mu.Unlock()
		primary, err := d.connected(ctx)
		if d.mu.Lock(); err != nil {
			return nil, err
		}
		f = &flow{conn: d.emptiestLocked(primary)}
		d.flows[source] = f
		f.conn.sources++
	} else if d.emptiestLocked(f.conn).sources+1 < f.conn.sources {
		return nil, errMoving
	}
	f.batches++
	return f, nil
}

// reconnect moves a flow to the first connection. The caller is its only batch, and has sent nothing.
func (d *Driver) reconnect(ctx context.Context, f *flow) error {
	c, err := d.connected(ctx)
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	f.conn.sources--
	f.conn = c
	c.sources++
	return nil
}

func (d *Driver) leave(source forward.Source, f *flow) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f.batches--; f.batches == 0 {
		delete(d.flows, source)
		f.conn.sources--
	}
}

// emptiestLocked returns best, or an open connection to its server that has fewer sources.
func (d *Driver) emptiestLocked(best *connection) *connection {
	for _, c := range d.conns {
		if c.open() && c.server == best.server && c.sources < best.sources && (c.index == 0 || !c.unwanted.Load()) {
			best = c
		}
	}
	return best
}

// windowFull asks for another connection if that would help a source on c. Under 3.1.1 there is none: access rules
// may depend on the client id, and a server may acknowledge the messages that it denies. Nor is there with downlinks, to
// which the server would send the messages of another client id back.
func (d *Driver) windowFull(c *connection) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.o.ClientID == "" && c.version == mqtt5 && c.session == nil && c.sources > 1 && d.nextIndexLocked() > 0 {
		d.crowded.Notify()
	}
}

// nextIndexLocked returns the index of a further connection that may be opened, or at most 0.
func (d *Driver) nextIndexLocked() int {
	if time.Now().Before(d.growAt) || slices.ContainsFunc(d.conns[:], func(c *connection) bool { return c.open() && c.sources == 0 }) {
		return 0
	}
	return slices.IndexFunc(d.conns[:], func(c *connection) bool { return !c.open() })
}

// grow opens one further connection.
func (d *Driver) grow(ctx context.Context) {
	if d.dialing.LockContext(ctx) != nil {
		return
	}
	defer d.dialing.Unlock()
	d.mu.Lock()
	primary, index := d.conns[0], d.nextIndexLocked()
	d.mu.Unlock()
	if index <= 0 || primary.version != mqtt5 || d.wantsSession() || d.state.Load().dueResend() != nil {
		return
	}
	// A server that takes the user's name as the client id closes the first connection, which must be empty then.
	if index == 1 {
		if primary.reserve(ctx) != nil {
			return
		}
		defer primary.turn.Unlock()
	}
	c, err := d.dial(ctx, primary.server, mqtt5, index)
	if err != nil {
		_, refused := errors.AsType[*connectError](err)
		d.pauseGrowth(refused, err)
		return
	}
	c.unwanted.Store(index == 1) // until the first connection is known to have survived
	if d.adopt(c) != nil || index > 1 {
		return
	}
	if err := primary.ping(ctx); err != nil {
		alsoFailed := c.ping(ctx)
		c.close(errReset)
		d.pauseGrowth(alsoFailed == nil, err)
		return
	}
	c.unwanted.Store(false)
}

func (d *Driver) pauseGrowth(unwanted bool, cause error) {
	pause := growPause
	if unwanted {
		pause = unwantedPause
	}
	d.locked(func() { d.growAt = time.Now().Add(pause) })
	d.o.Logger.Info("cannot use a further MQTT connection; continuing without it", "pause", pause, "err", cause)
}

// refusedOn stops the use of a further connection, whose client id may lack the rights of the first.
func (d *Driver) refusedOn(c *connection, cause error) {
	if c.index > 0 && !c.unwanted.Swap(true) {
		d.pauseGrowth(true, cause)
	}
}
