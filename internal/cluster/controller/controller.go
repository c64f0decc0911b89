// Package controller runs one voter of the Raft cluster that stores the records of package election.
//
// One peer port serves replicas, Raft, and requests between controllers. Consensus is hashicorp/raft's.
// A controller without state takes no part in it until Init or Replace admits it; see also Options.Bootstrap.
//
// A new voter writes its identity to raft.db.tmp, renames that and syncs the directory. Init saves Raft's term and
// first entry, and then the cluster id. A voter takes a snapshot after 1024 entries, and keeps the last 1024.
//
// Every 10 s, an empty transaction tests the disk by writing one page. After a failed operation, or one that lasts 5
// s, the voter leaves Raft, and reopens the file after each controller.timeout.
package controller

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A Controller is one voter. Its methods may be called concurrently.
type Controller struct {
	o        Options
	self     server
	instance string // random; tells this process from one with a copy of its state
	security wire.Security
	listener net.Listener
	storage  storage
	table    election.Table
	elector  *election.Elector
	quiet    *quietLog
	monitor  monitor
	close    func() error

	member    atomic.Pointer[member] // nil while Raft does not run
	failure   atomic.Pointer[string] // see diskFault
	exclusion atomic.Pointer[string] // the monitor's last exclusionProblem
	voters    atomic.Int32
	replacing longlock.Mutex

	identity  atomic.Pointer[identity]
	admitting longlock.Mutex
	admitted  chan struct{} // closed once identity.Cluster is set; only Run's goroutine replaces it

	hasRun bool // Raft has been started, so table may have records; only for Run's goroutine
}

// Open locks and verifies the state, and binds the peer port. Nothing is served until Run.
func Open(o Options) (*Controller, error) {
	c := &Controller{o: o.withDefaults(), instance: rand.Text(), admitted: make(chan struct{}), monitor: newMonitor()}
	c.exclusion.Store(new(""))
	err := c.o.check()
	if err != nil {
		return nil, err
	}
	if c.security, err = wire.NewSecurity(o.Secrets); err != nil {
		return nil, err
	}
	var stored identity
	if c.storage, stored, err = openState(&c.o); err != nil {
		return nil, err
	}
	c.identity.Store(&stored)
	if c.listener, err = c.o.Network.Listen(o.Listen); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot bind the controller's peer port: %w", err), c.storage.Close())
	}
	c.close = sync.OnceValue(func() error {
		_ = c.listener.Close() // Run may have closed it
		return c.storage.Close()
	})
	c.self = server{ID: o.ID, Store: stored.Store, Address: cmp.Or(c.o.peerAddress(o.ID), o.Advertise, c.Addr())}
	c.quiet = newQuietLog(c.o.Logger)
	c.voters.Store(int32(max(len(o.Peers), 1)))
	c.elector = election.NewElector(election.Options{Table: &c.table, Commit: c.commit, Cluster: c.cluster, Fault: c.fault, Timeout: c.o.Timeout, Logger: c.o.Logger})
	if stored.Cluster != "" {
		close(c.admitted)
	}
	c.setFailure(c.foundAlone())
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
	running.Go(func() { c.reconcile(ctx) })
	for ctx.Err() == nil {
		if err := c.participate(ctx); err != nil {
			c.setFailure(err)
			wake.Sleep(ctx, c.o.Timeout)
		}
	}
	return nil
}

// participate waits for the admission and then runs Raft, until ctx ends or the disk fails.
func (c *Controller) participate(ctx context.Context) error {
	if err := c.storage.reopen(); err != nil {
		return err
	}
	if err := c.foundAlone(); err != nil {
		return err
	}
	if !c.hasRun {
		if err := c.leaveLostCluster(ctx); err != nil {
			return err
		}
	}
	if err := c.watchDisk(ctx, c.admitted); err != nil || ctx.Err() != nil {
		return err
	}
	c.hasRun = true
	return c.runMember(ctx)
}

// runMember runs Raft until ctx ends or the disk fails.
func (c *Controller) runMember(ctx context.Context) error {
	m, err := c.startMember(ctx)
	if err != nil {
		return err
	}
	c.member.Store(m)
	c.countVoters()
	var watching sync.WaitGroup
	watching.Go(func() { c.watchLeadership(m) })
	if err = cmp.Or(c.watchDisk(ctx, m.ctx.Done()), context.Cause(m.ctx)); err == nil {
		c.handOver(m)
	} else {
		c.setFailure(err) // stopping may have to wait for the disk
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

// handOver passes the Raft leadership to the first healthy voter that responds. Raft's own choice may be one that is down.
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
			if d, err := c.describe(ctx, c.addressOf(s)); err != nil || d.Store != s.Store || d.Leader != c.o.ID || d.Fault != "" || chosen.Swap(true) {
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

func (c *Controller) clusterID() string { return c.identity.Load().Cluster }

// fault tells the replicas why an election cannot rely on this controller, or returns "".
func (c *Controller) fault() string { return cmp.Or(c.diskFault(), *c.exclusion.Load()) }
