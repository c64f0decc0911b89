package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool"
)

const (
	// A stopping master waits for its service's last commits, and then for its slaves: until drainTimeout after
	// the stop began, but at least minDrainTimeout. That leaves time for the store within a process's 10 s.
	serviceStopTimeout = 4 * time.Second
	drainTimeout       = 4 * time.Second
	minDrainTimeout    = time.Second

	// probeInterval is the pause between two searches for a newer master, and probeTimeout bounds one
	// that commits wait for.
	probeInterval = time.Second
	probeTimeout  = time.Second
	// forgetAfter is how long a master remembers an absent slave that is not in the in-sync set.
	forgetAfter = time.Hour
)

// A master is one epoch of a replica that leads.
type master struct {
	r        *Replica
	store    *store
	set      *syncSet
	setStore setStore
	sessions sessions
	relayed  *relayListener

	// ctx ends with the epoch. endService ends the service alone.
	ctx        context.Context
	serviceCtx context.Context
	endService context.CancelFunc
	serving    atomic.Bool
	// takeOver is notified when a slave or the controllers ask for the master's role.
	takeOver wake.Signal
	// rival is the address of another master of the same term.
	rival atomic.Pointer[string]
	// obstacle is the result of the last checkService, unless that was nil.
	obstacle atomic.Pointer[error]

	commitsMu sync.Mutex
	service   Service
	commits   map[int64][]byte // by slave, until the service exists
}

// lead runs one epoch: until ctx ends, or the replica steps down.
func (r *Replica) lead(ctx context.Context) error {
	if err := r.yieldLostState(); err != nil || r.meta.get().Role != Master {
		return err
	}
	s, err := r.runningStore(Master)
	if err != nil {
		return err
	}
	if r.meta.get().Role != Master { // opening the store may have revealed a loss
		return nil
	}
	// The epoch is durable before any of its records. The log before it must be too, or a power cut
	// could leave it shorter than a slave has been told.
	end, err := s.spool.FlushLocal(context.Background())
	if err == nil {
		err = r.meta.update(func(m *meta) { m.openEpoch(end) })
	}
	if err != nil {
		return fmt.Errorf("cannot open an epoch: %w", err)
	}

	accepted := r.leadWithState(s)
	m := &master{r: r, store: s, takeOver: wake.NewSignal(), commits: map[int64][]byte{}}
	m.relayed = newRelayListener(r.listener.Addr())
	var endEpoch context.CancelFunc
	m.ctx, endEpoch = context.WithCancel(context.Background())
	m.serviceCtx, m.endService = context.WithCancel(ctx)
	if m.setStore = (localSet{m}); r.elections != nil {
		m.setStore = r.elections.set.Load()
	}
	r.mu.Lock()
	m.set = newSyncSet(s.spool, m.end, s.source.LastChange, &r.o, r.settings.MinInSync, m.setStore)
	m.set.stopping = func() bool { return ctx.Err() != nil }
	s.source.Gate(s.spool.End, m.set.waitSequence)
	r.master.Store(m)
	r.mu.Unlock()
	if r.meta.get().Role != Master {
		m.depose()
	} else if r.elections != nil {
		r.elections.passHandOver()
	}

	var background sync.WaitGroup
	for _, run := range []func(){m.watchLog, m.reviewSet, m.saveSet, m.watchPeers} {
		background.Go(run)
	}
	background.Go(func() { m.watchState(accepted) })
	served := make(chan error, 1)
	go func() { served <- m.runService() }()

	demotion := m.await()
	drainEnd := time.Now().Add(drainTimeout)
	err = m.stopService(served)
	drained := m.drain(max(time.Until(drainEnd), minDrainTimeout))
	m.set.halt()
	r.noteProgress(s, s.source.Sequence())
	demotion.finish(r, drained)
	r.master.Store(nil)
	r.reportChange()
	endEpoch()
	m.sessions.close()
	background.Wait()
	if ctx.Err() == nil {
		r.closeStore()
	}
	return err
}

func (m *master) end() position {
	return position{m.store.spool.End(), m.store.source.Sequence()}
}

// A demotion is the reason why a master stopped on request.
type demotion struct {
	takeOver bool
	request  *request
}

// await executes requests until the epoch has to end.
func (m *master) await() demotion {
	for {
		select {
		case <-m.serviceCtx.Done():
			return demotion{}
		case <-m.takeOver:
			return demotion{takeOver: true}
		case req := <-m.r.requests:
			switch req.kind {
			case demote:
				return demotion{request: &req}
			case resync:
				req.done <- errors.New("this replica is the master; only a slave can discard its copy")
			default:
				req.done <- m.r.meta.update(req.record)
			}
		}
	}
}

// finish saves the new role. A slave that waits to take over sees it once its connection has closed.
func (d demotion) finish(r *Replica, drained bool) {
	switch {
	case d.request != nil:
		r.log.Info("becoming a slave, as configured")
		d.request.done <- r.meta.update(func(m *meta) { m.Role = Slave; d.request.record(m) })
	case d.takeOver && (drained || r.elections != nil): // any copy that the controllers elect has what was committed
		r.log.Info("handing the master's role to a slave")
		if err := r.meta.update(func(m *meta) { m.Role = Slave }); err != nil && r.meta.get().Role == Master {
			r.log.Error("cannot hand over; continuing as master", "err", err)
		}
	case d.takeOver:
		r.log.Warn("cannot hand over: the slave did not catch up in time; continuing as master")
	}
}

// depose ends the epoch at once. The service is cancelled first, so that nothing in it continues after a failed wait.
func (m *master) depose() {
	m.endService()
	m.set.halt()
}

// runService replaces the standby by the service as soon as everything in the store is committed.
func (m *master) runService() error {
	defer m.endService()
	r, sp, ctx := m.r, m.store.spool, m.serviceCtx
	if r.elections == nil {
		r.probe(ctx, r.addresses(), r.silenceTimeout())
	}
	if ctx.Err() != nil {
		return nil
	}
	m.set.open()
	if _, suspension := m.set.health(); suspension != nil || len(r.meta.get().InSync) > 0 {
		r.log.Info("master is waiting for its slaves")
		r.markStarted()
	}
	service, err := m.buildService()
	switch {
	case err != nil && (ctx.Err() != nil || errors.Is(err, spool.ErrSuspended)):
		return nil // the next epoch tries again
	case err != nil:
		return err
	}
	m.commitsMu.Lock()
	m.service = service
	for _, commits := range m.commits {
		m.merge(commits)
	}
	m.commitsMu.Unlock()
	m.store.allowDeletion()

	saved := r.meta.get()
	r.log.Info("serving as master", "term", saved.Term, "epoch", saved.lastEpoch(), "log_end", sp.End())
	m.serving.Store(true)
	defer m.serving.Store(false)
	r.markStarted()
	err = service.Run(ctx)
	switch {
	case ctx.Err() == nil && err == nil:
		return errors.New("the service stopped unexpectedly")
	case ctx.Err() == nil:
		return err
	case err != nil && !errors.Is(err, context.Canceled):
		r.log.Warn("the service did not stop cleanly; the next master recovers as after a crash", "err", err)
	}
	return nil
}

func (m *master) buildService() (Service, error) {
	s := m.store
	if err := s.source.Barrier(); err != nil {
		return nil, err
	}
	if err := s.spool.Flush(m.serviceCtx); err != nil {
		return nil, err
	}
	if err := s.spool.AwaitDispatch(m.serviceCtx); err != nil {
		return nil, err
	}
	for err := m.checkService(); err != nil; err = m.checkService() {
		m.obstacle.Store(new(err))
		m.r.markStarted()
		if !wake.Sleep(m.serviceCtx, m.r.heartbeatInterval()) {
			return nil, m.serviceCtx.Err()
		}
	}
	m.obstacle.Store(nil)
	s.led.Store(true)
	if err := s.standbyTask.stop(); err != nil {
		return nil, err
	}
	return m.r.o.NewService(Store{Spool: s.spool, FS: s.spool.State().On(s.source), Term: m.r.meta.get().Term, Address: m.r.address, Barrier: s.source.Barrier, Relayed: m.relayed})
}

// checkService returns why the service cannot begin although everything is committed.
func (m *master) checkService() error {
	if m.store.spool.LacksQueueOffsets() {
		return errors.New("waiting for a peer to supply damaged messages, whose queue offsets are unknown; start the other replicas, with empty disks if theirs are lost")
	}
	if m.r.o.CheckService == nil {
		return nil
	}
	return m.r.o.CheckService()
}

// mergeCommits gives the service the consumer offsets that a slave accepted, now or when it starts.
func (m *master) mergeCommits(slave int64, commits []byte) {
	m.commitsMu.Lock()
	defer m.commitsMu.Unlock()
	if m.service == nil {
		m.commits[slave] = slices.Clone(commits)
	} else if m.serviceCtx.Err() == nil {
		m.merge(commits)
	}
}

func (m *master) merge(commits []byte) {
	if err := m.service.MergeCommits(commits); err != nil {
		m.r.log.Warn("cannot take over a slave's consumer offsets; its consumers may get messages again", "err", err)
	}
}

// stopService ends the service. Its last saves are replicated if possible, and fail otherwise.
func (m *master) stopService(served <-chan error) error {
	m.endService()
	if _, suspension := m.set.health(); suspension != nil || !m.serving.Load() {
		m.set.halt()
	}
	defer time.AfterFunc(serviceStopTimeout, m.set.halt).Stop()
	return <-served
}

// drain waits until the slaves that are up to date have the whole store, and records those that do.
// It reports whether one of them has asked to take over.
func (m *master) drain(timeout time.Duration) (successor bool) {
	if m.r.meta.get().Role != Master {
		return false
	}
	if err := m.store.spool.SaveCursors(); err != nil {
		m.r.log.Warn("cannot save the cursors; forwarding may repeat messages", "err", err)
	}
	m.sessions.notify()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	end := m.end()
	lagging := func(s *session) bool {
		acked := m.set.view(s.member).acked
		return acked.sequence > 0 && !acked.covers(end)
	}
	for slices.ContainsFunc(m.sessions.connected(), lagging) && wake.Sleep(ctx, time.Millisecond) {
		continue
	}
	var drained []int64
	for _, s := range m.sessions.connected() {
		if s.peer.ID != apacheID && m.set.view(s.member).acked.covers(end) {
			drained, successor = append(drained, s.peer.ID), successor || s.wantsRole.Load()
		}
	}
	if err := m.r.meta.update(func(saved *meta) { saved.Drained = drained }); err != nil {
		m.r.log.Warn("cannot record which slaves are up to date; a promotion may need --force", "err", err)
		return false
	}
	return successor
}

// watchLog passes each append on to the senders and the set.
func (m *master) watchLog() {
	for end := m.store.spool.End(); ; {
		m.sessions.notify()
		m.set.appended()
		m.r.noteProgress(m.store, m.store.source.Sequence())
		if m.store.spool.WaitAppended(m.ctx, end) != nil {
			return
		}
		end = m.store.spool.End()
	}
}

func (m *master) reviewSet() {
	const accepting = "messages are accepted again"
	logged := accepting // the last line, which is not repeated
	lastContact := time.Now()
	for wake.Sleep(m.ctx, m.r.heartbeatInterval()) {
		m.set.reviewAll()
		m.r.noteProgress(m.store, m.store.source.Sequence())
		count, suspension := m.set.health()
		// Without a successor, only the next epoch's reopening gets the store past a failed flush.
		if m.r.elections != nil && count == 1 && errors.Is(m.store.spool.Writable(), spool.ErrBroken) {
			m.abortService("stopping the service to reopen the store: a flush has failed, and no slave can take over")
		}
		// A master that is cut off has probably been replaced, and must not keep its clients. It keeps its
		// term, so that it can continue without an election if only the controllers are down.
		if !m.cutOff(suspension) {
			lastContact = time.Now()
		} else if time.Since(lastContact) >= m.r.o.MaxLag {
			m.abortService("stopping the service: this master has neither its slaves nor the controllers")
		}
		line, level := accepting, slog.LevelInfo
		if suspension != nil {
			line, level = "messages are rejected: "+suspension.Error(), slog.LevelError
		}
		if line != logged && m.serving.Load() {
			logged = line
			m.r.log.Log(m.ctx, level, line)
		}
	}
}

// cutOff reports whether an elected master serves, but can neither commit nor reach the Raft leader.
func (m *master) cutOff(suspension error) bool {
	return m.r.elections != nil && suspension != nil && m.serving.Load() && !m.r.elections.client.View().Leader
}

// abortService ends the service with a warning, unless it has ended already.
func (m *master) abortService(warning string) {
	if m.serviceCtx.Err() == nil {
		m.r.log.Warn(warning)
		m.endService()
	}
}

// saveSet keeps the saved list of in-sync slaves up to date.
func (m *master) saveSet() {
	for failing := false; m.set.changed.Wait(m.ctx); {
		m.sessions.notify() // their slaves' flags may have changed
		began := time.Now()
		err := m.set.save(m.ctx)
		if err != nil && !failing && m.ctx.Err() == nil {
			m.r.log.Error("cannot save the in-sync set; retrying", "err", err)
		}
		if failing = err != nil; failing {
			wake.Sleep(m.ctx, probeInterval-time.Since(began))
		}
	}
}

// absentPeers returns the addresses of the replicas that are not in the in-sync set.
func (m *master) absentPeers() []string {
	addresses := m.r.addresses()
	for _, s := range m.sessions.connected() {
		if m.set.view(s.member).flags&wire.InSync != 0 {
			addresses = slices.DeleteFunc(addresses, func(a string) bool { return a == s.peer.Address })
		}
	}
	return addresses
}

// watchPeers announces this master to absent replicas, and so also learns of a newer one.
func (m *master) watchPeers() {
	start := time.Now()
	if m.r.elections != nil { // ends the pause of slaves that came too early
		m.r.probe(m.ctx, m.r.addresses(), probeTimeout)
	}
	for wake.Sleep(m.ctx, probeInterval) {
		var rival *string
		for _, h := range m.r.probe(m.ctx, m.absentPeers(), m.r.silenceTimeout()) {
			if h.Master && h.Term == m.r.meta.get().Term {
				rival = &h.Address
			}
		}
		if m.rival.Swap(rival) == nil && rival != nil {
			m.r.log.Error("the group has two masters; configure one as a slave", "other", *rival)
		}
		_ = m.r.meta.update(func(saved *meta) { // the next round tries again
			retired := func(p wire.Peer) bool {
				return !slices.Contains(saved.InSync, p.ID) && m.sessions.absence(p.ID, start) > forgetAfter
			}
			if slices.ContainsFunc(saved.Peers, retired) {
				former := saved.Peers
				saved.Peers = slices.DeleteFunc(slices.Clone(former), retired)
				m.r.forgetClocks(former, saved.Peers)
			}
		})
	}
}
