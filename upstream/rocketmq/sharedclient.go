package rocketmq

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol"
)

// startWait is how long ShareClient waits for a driver that is being started.
const startWait = time.Second

// A SharedClient is a driver's client, lent to a downlink so that both use one connection to each broker. It has
// client.Options.Quiet, and must not be closed.
type SharedClient struct {
	*client.Client
	// Release ends the loan. The client runs until then, also if its driver has stopped.
	Release func()

	driver *Driver
}

// KeepAlive has the connection to the broker of a queue kept open and checked, so that a pull may wait for hours.
// It sends nothing if that is so already. Until Release, the connection is closed soon after its broker falls silent.
func (c *SharedClient) KeepAlive(ctx context.Context, q protocol.MessageQueue) error {
	conn, err := c.connOf(ctx, q)
	if err != nil {
		return err
	}
	c.driver.downlinks.set(downlinkBroker{c, q.BrokerName}, conn)
	return conn.keep(ctx)
}

// AnnouncesResets reports whether the broker of a queue is known to redirect pulls until a reset is followed, also
// across its own restart. Sluice does, and is recognized by its response to a keep-alive.
func (c *SharedClient) AnnouncesResets(ctx context.Context, q protocol.MessageQueue) (bool, error) {
	conn, err := c.connOf(ctx, q)
	if err != nil {
		return false, err
	}
	announces, err := conn.heartbeat(ctx)
	if _, rejected := errors.AsType[*protocol.Error](err); rejected {
		return false, nil
	}
	return announces, err
}

func (c *SharedClient) connOf(ctx context.Context, q protocol.MessageQueue) (*brokerConn, error) {
	route, err := c.Route(ctx, q.Topic)
	if err != nil {
		return nil, err
	}
	addr, _, ok := route.Broker(q.BrokerName, 0)
	if !ok {
		return nil, client.ErrUnavailable
	}
	return c.driver.conn(addr), nil
}

// ShareClient lends the driver's client. If the driver does not run, the loan gets a client of its own.
func (s *Driver) ShareClient(ctx context.Context) (*SharedClient, error) {
	select {
	case <-s.users.started:
		if s.users.join() {
			return s.newLoan(), nil
		}
	case <-time.After(startWait):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	own, err := New(s.o)
	if err != nil {
		return nil, err
	}
	own.UseLedger(s.Ledger()) // its keep-alives name the edge
	own.agent = s.agent
	own.users.start(own.client, own.announceStop)
	return own.newLoan(), nil
}

// newLoan returns the SharedClient for a user that has joined.
func (s *Driver) newLoan() *SharedClient {
	loan := &SharedClient{Client: s.client, driver: s}
	loan.Release = func() {
		s.downlinks.remove(loan)
		s.users.leave()
	}
	return loan
}

// clientUsers runs a client until its last user has left. It is safe for concurrent use.
type clientUsers struct {
	started chan struct{}

	mu    sync.Mutex
	count int
	stop  func() // waits for the client's end
}

// start runs the client, with the caller as its first user. It returns false if it was called before. The last user
// calls beforeStop while the client still runs.
func (u *clientUsers) start(c *client.Client, beforeStop func()) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.stop != nil {
		return false
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = c.Run(ctx) }) // a failure shows in every call
	u.count, u.stop = 1, func() {
		beforeStop()
		cancel()
		running.Wait()
	}
	close(u.started)
	return true
}

// join adds a user, unless the client has stopped.
func (u *clientUsers) join() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.count > 0 {
		u.count++
	}
	return u.count > 0
}

func (u *clientUsers) leave() {
	u.mu.Lock()
	u.count--
	last := u.count == 0
	u.mu.Unlock()
	if last {
		u.stop()
	}
}
