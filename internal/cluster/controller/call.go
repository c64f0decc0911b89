package controller

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
)

// dial connects to the peer port of another controller. ctx bounds the attempt.
func (c *Controller) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := c.security.DialController(ctx, c.o.Network, address)
	if err != nil {
		return nil, err
	}
	return conn, wire.CloseOnFailure(ctx, conn, func() error {
		_, err := conn.Write([]byte{controllerService})
		return err
	})
}

// exchange sends a request and returns the other controller's description. It closes conn after any error.
func exchange(ctx context.Context, conn net.Conn, r request) (d description, err error) {
	r.Version = protocolVersion
	err = wire.CloseOnFailure(ctx, conn, func() error {
		if err := writeMessage(conn, r); err != nil {
			return err
		}
		got, err := readMessage[response](conn)
		if err != nil {
			return fmt.Errorf("no response from a controller's peer port: %w", err)
		}
		if d = got.Description; got.Error != "" {
			return errors.New(got.Error)
		}
		return nil
	})
	return d, err
}

// call sends one request to the controller at address, which may be this one.
func (c *Controller) call(ctx context.Context, address string, r request) (description, error) {
	if address == c.self.Address {
		err := c.execute(ctx, r)
		return c.description(), err
	}
	conn, err := c.dial(ctx, address)
	if err != nil {
		return description{}, err
	}
	defer func() { _ = conn.Close() }()
	return exchange(ctx, conn, r)
}

func (c *Controller) describe(ctx context.Context, address string) (description, error) {
	ctx, cancel := context.WithTimeout(ctx, c.o.callTimeout())
	defer cancel()
	return c.call(ctx, address, request{Operation: opDescribe})
}

// A probe is the result of asking a controller for its description.
type probe struct {
	description
	err error
}

// failure says why the probe did not find the controller with this id.
func (p *probe) failure(id string) error {
	if p.err == nil && p.ID != id {
		return fmt.Errorf("the controller at that address has the id %q", p.ID)
	}
	return p.err
}

// probeAll asks the peers concurrently.
func (c *Controller) probeAll(ctx context.Context, peers []Peer) []probe {
	probes := make([]probe, len(peers))
	var asking sync.WaitGroup
	for i, p := range peers {
		asking.Go(func() { probes[i].description, probes[i].err = c.describe(ctx, p.Address) })
	}
	asking.Wait()
	return probes
}

func (c *Controller) dialRaft(ctx context.Context, store, address string) (net.Conn, error) {
	for _, s := range c.configuration() {
		if s.Store == store {
			address = c.addressOf(s)
		}
	}
	conn, err := c.dial(ctx, address)
	if err == nil {
		_, err = exchange(ctx, conn, request{Operation: opRaft, Cluster: c.clusterID(), Store: store})
	}
	return conn, err
}
