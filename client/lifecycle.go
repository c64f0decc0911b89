package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
)

// Connect returns a running client once a name server has responded. ctx bounds only that wait; the
// client runs until Close. To start while the servers are unreachable, use New and Run instead.
func Connect(ctx context.Context, o Options) (*Client, error) {
	if o.Logger == nil {
		o.Logger = slog.New(warningsOnly{slog.Default().Handler()})
	}
	c, err := New(o)
	if err != nil {
		return nil, err
	}
	c.started.Store(true)
	go func() { _ = c.run(context.Background()) }() // Close returns the result
	if err := c.probe(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot connect: %w", err), c.Close())
	}
	return c, nil
}

// probe checks that a name server responds and accepts the credentials.
func (c *Client) probe(ctx context.Context) error {
	resp, err := c.CallNameServer(ctx, func() *protocol.Command {
		return protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: DefaultTopic}, nil)
	})
	if err != nil {
		return err
	}
	switch err := responseError(resp); {
	case errors.Is(err, ErrUnsupported):
		return fmt.Errorf("the server is not a name server (is this a broker's port?): %w", err)
	// Authentication and authorization fail with the same code. A valid user need not have rights to this topic.
	case errors.Is(err, ErrDenied) && errcode.ReasonOf(err) != errcode.Denied:
		return err
	}
	return nil
}

// Run keeps connections, routes and heartbeats until ctx ends or Close is called, and then shuts
// down as Close does. Call it once for a client from New, and not for one from Connect.
func (c *Client) Run(ctx context.Context) error {
	if c.started.Swap(true) {
		if c.closing.Err() != nil {
			return errClientClosed
		}
		return errors.New("the client is already running")
	}
	return c.run(ctx)
}

func (c *Client) run(ctx context.Context) error {
	defer close(c.stopped)
	defer context.AfterFunc(ctx, c.beginClose)()
	// Draining needs connections, routes and heartbeats, so they outlive ctx.
	connected, disconnect := context.WithCancel(context.WithoutCancel(ctx))
	defer disconnect()
	var remote errgroup.Group
	remote.Go(func() error { return c.remote.Run(connected) })
	maintained, endMaintenance := context.WithCancel(connected)
	defer endMaintenance()
	var maintenance errgroup.Group
	if !c.o.Quiet {
		maintenance.Go(func() error { return c.refreshRoutes(maintained) })
		maintenance.Go(func() error { return c.sendHeartbeats(maintained) })
	}
	maintenance.Go(func() error { return c.watch.run(maintained) })

	<-c.closing.Done()
	drainErr := c.drain(connected)
	endMaintenance()
	_ = maintenance.Wait() // the loops end only with their context
	for _, group := range c.members.producerGroups() {
		if !c.o.Quiet {
			c.unregister(connected, protocol.UnregisterClientRequest{ClientID: c.id, ProducerGroup: group})
		}
	}
	disconnect()
	c.result = errors.Join(drainErr, ignoreCancelled(connected, remote.Wait()))
	return c.result
}

// drain stops the consumers and then flushes the producers, because handlers may send.
func (c *Client) drain(ctx context.Context) error {
	consumers := c.members.closeToConsumers()
	errs := make([]error, len(consumers))
	var closing sync.WaitGroup
	for i, m := range consumers {
		closing.Go(func() {
			if err := m.close(); !m.o.selfRun {
				errs[i] = err
			}
		})
	}
	closing.Wait()
	ctx, cancel := context.WithTimeout(ctx, c.o.StopTimeout)
	defer cancel()
	for _, p := range c.members.allProducers() {
		errs = append(errs, p.drain(ctx))
	}
	if n, first := c.closedProducers.take(); n > 0 {
		errs = append(errs, fmt.Errorf("%d closed producers had failures; the first: %w", n, first))
	}
	return errors.Join(errs...)
}

// Close shuts the client down. It waits for running handlers, commits offsets and leaves the groups; then it
// sends what producers have buffered, and disconnects. Handlers and producers each get Options.StopTimeout.
// The error says what could not be finished. Later calls return the same error.
func (c *Client) Close() error {
	c.beginClose()
	if !c.started.Swap(true) {
		// Producers may have buffered messages, which must be sent or reported.
		return c.run(context.Background())
	}
	<-c.stopped
	return c.result
}

// stateError returns why the client cannot make calls, or nil if it can.
func (c *Client) stateError() error {
	if !c.started.Load() {
		return errClientNotRunning
	}
	select {
	case <-c.stopped:
		return errClientClosed
	default:
		return nil
	}
}
