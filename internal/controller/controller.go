// Package controller runs one voter of the Raft cluster that stores the records of package election.
//
// One peer port serves replicas, Raft, and requests between controllers. Consensus is hashicorp/raft's.
// A controller without state takes no part in it until Init or Replace admits it.
package controller

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/election"
	"github.com/sluicemq/sluice/internal/replica/wire"
	"github.com/sluicemq/sluice/internal/wake"
)

// A Controller is one voter. Its methods may be called concurrently.
type Controller struct {
	o        Options
	self     server
	security wire.Security
	listener net.Listener
	storage  storage
	table    election.Table
	elector  *election.Elector
	quiet    *quietLog
	monitor  monitor
	close    func() error

	member    atomic.Pointer[member] // nil while Raft does not run
	failure   atomic.Pointer[error]  // why Raft does not run, if the controller has been admitted
	voters    atomic.Int32
	replacing atomic.Bool

	mu       sync.Mutex
	identity identity
	admitted chan struct{} // closed once identity.Cluster is set
}

// Open locks and verifies the state, and binds the peer port. Nothing is served until Run.
func Open(o Options) (*Controller, error) {
	c := &Controller{o: o.withDefaults(), admitted: make(chan struct{}), monitor: newMonitor()}
	err := c.o.check()
	if err != nil {
		return nil, err
	}
	if c.security, err = wire.NewSecurity(o.Secrets); err != nil {
		return nil, err
	}
	if c.storage, c.identity, err = openState(&c.o); err != nil {
		return nil, err
	}
	if c.listener, err = c.o.Network.Listen(o.Listen); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot bind the controller's peer port: %w", err), c.storage.Close())
	}
	c.close = sync.OnceValue(func() error {
		_ = c.listener.Close() // Run may have closed it
		return c.storage.Close()
	})
	c.self = server{ID: o.ID, Store: c.identity.Store, Address: cmp.Or(c.o.peerAddress(o.ID), o.Advertise, c.Addr())}
	c.quiet = newQuietLog(c.o.Logger)
	c.voters.Store(int32(max(len(o.Peers), 1)))
	c.elector = election.NewElector(election.Options{Table: &c.table, Commit: c.commit, Cluster: c.cluster, Timeout: c.o.Timeout, Logger: c.o.Logger})
	if c.identity.Cluster != "" {
		close(c.admitted)
	} else if alone := (configuration{c.self}); len(o.Peers) == 0 {
		if err := c.admit(alone.clusterID(), alone); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

// Addr returns the bound address of the peer port.
func (c *Controller) Addr() string { return c.listener.Addr().String() }

// Elector returns this controller's elector. Only that of the Raft leader elects.
func (c *Controller) Elector() *election.Elector { return c.elector }

// Close releases the port and the state. If Run was called, it must have returned.
func (c *Controller) Close() error { return c.close() }

// Run serves until ctx ends, and then hands the Raft leadership over. It may be called once. A failing disk does
// not end it: the voter leaves Raft, says so in its Status, and tries again.
func (c *Controller) Run(ctx context.Context) error {
	serving, stop := context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { c.listen(serving) })
	running.Go(func() { c.elector.Run(serving) })
	running.Go(func() { c.watchPeers(ctx) })
	select {
	case <-c.admitted:
	case <-ctx.Done():
	}
	for ctx.Err() == nil {
		if err := c.runMember(ctx); err != nil {
			c.failure.Store(&err)
			wake.Sleep(ctx, c.o.Timeout)
		}
	}
	return nil
}

// runMember runs Raft until ctx ends or the disk fails.
func (c *Controller) runMember(ctx context.Context) error {
	m, err := c.startMember(ctx)
	if err != nil {
		return err
	}
	c.member.Store(m)
	c.failure.Store(nil)
	c.countVoters()
	var watching sync.WaitGroup
	watching.Go(func() { c.watchLeadership(m) })
	select {
	case <-ctx.Done():
		c.handOver(m)
	case <-m.ctx.Done():
		err = context.Cause(m.ctx)
	}
	c.member.Store(nil)
	m.stop()
	watching.Wait()
	return err
}

func (c *Controller) watchLeadership(m *member) {
	for {
		select {
		case <-m.raft.LeaderCh():
			m.catchUp()
			c.monitor.refresh.Notify()
		case <-m.ctx.Done():
			return
		}
	}
}

// handOver passes the Raft leadership to the first voter that responds. Raft's own choice may be one that is down.
func (c *Controller) handOver(m *member) {
	if !m.leads() {
		return
	}
	ctx, cancel := context.WithTimeout(m.ctx, min(c.o.Timeout/3, time.Second))
	defer cancel()
	var asking sync.WaitGroup
	defer asking.Wait()
	var chosen atomic.Bool
	for _, s := range m.configuration() {
		if s.Store == c.self.Store || s.Joining {
			continue
		}
		asking.Go(func() {
			if d, err := c.describe(ctx, s.Address); err != nil || d.Store != s.Store || d.Leader != c.o.ID || chosen.Swap(true) {
				return
			}
			m.raft.LeadershipTransferToServer(s.raftID(), s.raftAddress())
			// With three voters of which one is down, the successor needs this one's vote.
			c.poll(ctx, func() bool { return m.leader() != "" && m.leader() != c.o.ID })
			cancel()
		})
	}
}

// poll waits until done holds. It returns false if ctx ends first.
func (c *Controller) poll(ctx context.Context, done func() bool) bool {
	for !done() {
		if !wake.Sleep(ctx, c.o.pollInterval()) {
			return false
		}
	}
	return true
}

func (c *Controller) commit(r election.Record) error {
	m := c.member.Load()
	if m == nil {
		return election.ErrNotLeader
	}
	entry, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return m.apply(entry)
}

func (c *Controller) cluster() (voters int, leader bool) {
	m := c.member.Load()
	return int(c.voters.Load()), m != nil && m.leads()
}

// countVoters updates the number that cluster returns. Until Raft has a configuration, it is that of Options.Peers.
func (c *Controller) countVoters() {
	if n := len(c.configuration().latest()); n > 0 {
		c.voters.Store(int32(n))
	}
}

// configuration returns Raft's, or nil while Raft does not run.
func (c *Controller) configuration() configuration {
	if m := c.member.Load(); m != nil {
		return m.configuration()
	}
	return nil
}

func (c *Controller) clusterID() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.identity.Cluster
}
