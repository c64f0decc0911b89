package controller

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

var errNotAsked = errors.New("no response yet")

// A monitor has the last descriptions of the controllers, so that no reader waits for the network.
type monitor struct {
	refresh wake.Signal // asks for a pass
	updated wake.Signal // follows each pass
	mu      sync.Mutex
	probes  map[string]probe // by address
}

func newMonitor() monitor {
	return monitor{refresh: wake.NewSignal(), updated: wake.NewSignal(), probes: map[string]probe{}}
}

func (m *monitor) get(address string) probe {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p, ok := m.probes[address]; ok {
		return p
	}
	return probe{err: errNotAsked}
}

func (m *monitor) set(address string, p probe) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.probes[address] = p
}

// otherPeers returns the other voters at their stored and configured addresses.
func (c *Controller) otherPeers() []Peer {
	return distinctAddresses(slices.DeleteFunc(append(c.configuration().peers(), c.o.Peers...), func(p Peer) bool { return p.ID == c.o.ID }))
}

// watchedPeers adds this voter's own addresses to otherPeers, if it has configured ones.
func (c *Controller) watchedPeers() []Peer {
	if len(c.o.Peers) == 0 {
		return c.otherPeers()
	}
	return distinctAddresses(append(c.configuration().peers(), c.o.Peers...))
}

func distinctAddresses(all []Peer) (peers []Peer) {
	for _, p := range all {
		if !slices.ContainsFunc(peers, func(q Peer) bool { return q.Address == p.Address }) {
			peers = append(peers, p)
		}
	}
	return peers
}

// refreshPeers brings the monitor up to date at once.
func (c *Controller) refreshPeers(ctx context.Context) {
	peers := c.otherPeers()
	for i, p := range c.probeAll(ctx, peers) {
		c.monitor.set(peers[i].Address, p)
	}
}

// watchPeers asks the other controllers for their descriptions until ctx ends, and logs what changes.
func (c *Controller) watchPeers(ctx context.Context) {
	var conns map[string]net.Conn
	defer func() { closeAll(conns) }()
	log := statusLog{log: c.o.Logger, since: time.Now(), delay: c.o.Timeout}
	tick := time.NewTicker(c.o.Timeout / 6)
	defer tick.Stop()
	for {
		conns = c.askPeers(ctx, conns)
		c.countVoters()
		c.exclusion.Store(new(c.exclusionProblem(new(c.description()))))
		c.monitor.updated.Notify()
		select {
		case <-tick.C:
		case <-c.monitor.refresh:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return
		}
		log.update(c.clusterStatus())
	}
}

// askPeers updates the monitor. It takes over the connections of the last pass, and returns those for the next.
func (c *Controller) askPeers(ctx context.Context, last map[string]net.Conn) map[string]net.Conn {
	ctx, cancel := context.WithTimeout(ctx, c.o.callTimeout())
	defer cancel()
	peers := c.watchedPeers()
	conns := make([]net.Conn, len(peers))
	var asking sync.WaitGroup
	for i, p := range peers {
		conn := last[p.Address]
		delete(last, p.Address)
		asking.Go(func() { conns[i] = c.askPeer(ctx, p.Address, conn) })
	}
	closeAll(last)
	asking.Wait()
	next := map[string]net.Conn{}
	for i, conn := range conns {
		if conn != nil {
			next[peers[i].Address] = conn
		}
	}
	return next
}

// askPeer uses conn unless it is nil, and returns the connection if it is still open.
func (c *Controller) askPeer(ctx context.Context, address string, conn net.Conn) net.Conn {
	var p probe
	if conn == nil {
		conn, p.err = c.dial(ctx, address)
	}
	if p.err == nil {
		p.description, p.err = exchange(ctx, conn, request{Operation: opDescribe})
	}
	c.monitor.set(address, p)
	if p.err != nil {
		return nil
	}
	return conn
}

func closeAll(conns map[string]net.Conn) {
	for _, conn := range conns {
		_ = conn.Close()
	}
}
