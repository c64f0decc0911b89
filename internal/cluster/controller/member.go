package controller

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

// snapshotEntries is the number of new entries that cause a snapshot, and the number that the log keeps after one.
const snapshotEntries = 1024

// A member is one run of Raft: from the admission or start of a controller until it stops or its disk fails.
type member struct {
	o         *Options
	raft      *raft.Raft
	started   chan struct{} // closed once raft is set
	transport *transport
	streams   *streams
	since     time.Time

	// ctx ends when the member stops. Its cause is the failure of the disk, if there was one.
	ctx    context.Context
	cancel context.CancelCauseFunc

	// appliedTerm is the last term in which this voter, as the Raft leader, has applied all earlier entries.
	appliedTerm atomic.Uint64

	mu      sync.Mutex // orders additions to pending with the end of ctx
	pending sync.WaitGroup
}

// raftConfig derives Raft's timeouts. A follower suspects the leader after one to three heartbeat timeouts,
// which is 0.6 to 1.8 s by default.
func (c *Controller) raftConfig() *raft.Config {
	config, timeout := raft.DefaultConfig(), c.o.Timeout
	config.LocalID = c.self.raftID()
	config.Logger = raftLog{hclog.NewNullLogger(), c.quiet}
	config.HeartbeatTimeout, config.LeaderLeaseTimeout, config.ElectionTimeout = timeout/5, timeout/5, timeout/4
	config.CommitTimeout = timeout / 10 // a follower learns of a commit within twice this time
	config.SnapshotInterval, config.SnapshotThreshold, config.TrailingLogs = 2*timeout, snapshotEntries, snapshotEntries
	config.MaxAppendEntries = 256
	config.ShutdownOnRemove, config.NoLegacyTelemetry = false, true
	return config
}

// startMember starts Raft. The member outlives ctx, until its stop method is called.
func (c *Controller) startMember(ctx context.Context) (*member, error) {
	m := &member{o: &c.o, started: make(chan struct{}), since: time.Now()}
	m.ctx, m.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	config := c.raftConfig()
	m.streams = &streams{ctx: m.ctx, local: c.self.raftAddress(), dial: c.dialRaft, accepted: make(chan net.Conn)}
	m.transport = &transport{ctx: m.ctx, pause: c.o.Timeout / 15, replicates: m.replicates,
		supports: func(candidate position) bool { return c.supports(m, candidate) }, screened: make(chan raft.RPC),
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: m.streams, Logger: config.Logger, Timeout: c.o.callTimeout(), MaxPool: pooledConnections,
			MaxRPCsInFlight: 1, MsgpackUseNewTimeFormat: true,
		})}
	m.transport.TimeoutScale = 64 << 10 // bytes of a snapshot for each timeout
	store := guardedStorage{c.storage, m.cancel}
	go func() { // the storage may end this goroutine
		defer close(m.started)
		var err error
		if m.raft, err = raft.NewRaft(config, machine{&c.table, c.elector.Changed}, store, store, &snapshotStore{stable: store}, m.transport); err != nil {
			m.cancel(err)
		}
	}()
	if <-m.started; m.raft == nil {
		_ = m.transport.Close()
		return nil, context.Cause(m.ctx)
	}
	m.pending.Go(m.transport.screen)
	if len(m.configuration()) == 1 {
		m.campaign()
	}
	return m, nil
}

// campaign starts an election without waiting for a leader. Raft does that when its heartbeat timeout is lowered.
func (m *member) campaign() {
	usual := m.raft.ReloadableConfig()
	longer := usual
	longer.HeartbeatTimeout++
	_ = errors.Join(m.raft.ReloadConfig(longer), m.raft.ReloadConfig(usual)) // both are valid
}

// stop ends Raft. Raft never completes a future that is pending at its shutdown, so those end first: without
// connections, a leader steps down within its lease.
func (m *member) stop() {
	m.mu.Lock()
	m.cancel(nil)
	m.mu.Unlock()
	_ = m.transport.Close()
	m.pending.Wait()
	_ = m.raft.Shutdown().Error()
}

// await starts an operation of Raft and waits for its result.
func (m *member) await(start func(enqueueTimeout time.Duration) raft.Future) error {
	m.mu.Lock()
	if m.ctx.Err() != nil {
		m.mu.Unlock()
		return raft.ErrRaftShutdown
	}
	m.pending.Add(1)
	m.mu.Unlock()
	defer m.pending.Done()
	return start(m.o.Timeout).Error()
}

// apply replicates an entry, and returns the state machine's error.
func (m *member) apply(entry []byte) error {
	var future raft.ApplyFuture
	err := m.await(func(timeout time.Duration) raft.Future {
		future = m.raft.Apply(entry, timeout)
		return future
	})
	if err == nil {
		err, _ = future.Response().(error)
	}
	return err
}

// catchUp waits until a new leader has applied the entries of earlier terms, or leads no longer.
func (m *member) catchUp() {
	for m.raft.State() == raft.Leader {
		term := m.raft.CurrentTerm()
		if m.await(m.raft.Barrier) == nil {
			m.appliedTerm.Store(term)
			return
		}
		if !wake.Sleep(m.ctx, m.o.pollInterval()) {
			return
		}
	}
}

// leads reports whether this voter is the Raft leader and its table is complete.
func (m *member) leads() bool {
	return m.ctx.Err() == nil && m.raft.State() == raft.Leader && m.raft.CurrentTerm() == m.appliedTerm.Load()
}

// leader returns the id of the Raft leader, or "". This voter counts only once it leads.
func (m *member) leader() string {
	_, raftID := m.raft.LeaderWithID()
	if _, id := splitStore(raftID); id != m.o.ID || m.leads() {
		return id
	}
	return ""
}

// configuration returns the latest one, which may not be committed yet.
func (m *member) configuration() configuration {
	return configurationOf(m.raft.GetConfiguration().Configuration())
}

func (m *member) replicates(term uint64, id raft.ServerID, address raft.ServerAddress) bool {
	<-m.started
	return m.raft.State() == raft.Leader && m.raft.CurrentTerm() == term &&
		slices.ContainsFunc(m.configuration(), func(s server) bool { return s.raftID() == id && s.raftAddress() == address })
}
