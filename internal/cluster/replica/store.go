package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/cluster/deletion"
	"github.com/sluicemq/sluice/internal/cluster/replica/mirror"
	"github.com/sluicemq/sluice/spool"
)

// A task is a running spool, service or standby.
type task struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error
}

// start runs a part of the replica. If the part ends before it is stopped, the replica fails.
func (r *Replica) start(name string, run func(context.Context) error) *task {
	ctx, cancel := context.WithCancel(context.Background())
	t := &task{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(t.done)
		switch err := run(ctx); {
		case ctx.Err() == nil && err == nil:
			r.fail(fmt.Errorf("%s stopped unexpectedly", name))
		case ctx.Err() == nil:
			r.fail(fmt.Errorf("%s: %w", name, err))
		case err != nil && !errors.Is(err, context.Canceled):
			t.err = fmt.Errorf("%s: %w", name, err)
		}
	}()
	return t
}

// stop ends the task and waits for it. It may be called again.
func (t *task) stop() error {
	t.cancel()
	<-t.done
	return t.err
}

// A store is one opening of the spool, with the standby that first runs on it.
type store struct {
	spool   *spool.Spool
	source  *mirror.Source // nil on a slave
	standby Standby
	// allowDeletion ends the deferral of deletions on a master. Only its service knows which records are still needed.
	allowDeletion func()
	// incarnation is that of the previous opening, unless the log has become shorter.
	incarnation string

	spoolTask, standbyTask *task // nil until run
	closed                 atomic.Bool
	outOfSpace             atomic.Bool // it is closed, and its successor waits for disk space
	led                    atomic.Bool // its master has stopped waiting for the slaves
}

// openStore opens the spool with open, for the role in force, and builds a standby on it.
func (r *Replica) openStore(role Role, open func(spool.Options) (*spool.Spool, error)) (*store, error) {
	s, o := new(store), r.o.Store
	if err := mirror.Recover(o.FS, o.Dir); err != nil {
		return nil, err
	}
	o.Role, o.PeerLimits = spool.Follower, func() ([]deletion.Limits, bool) { return r.peerLimits(s) }
	o.PlainRecords = o.PlainRecords || role == Slave && r.followsApache() // Apache writes no record CRCs
	if role == Master || !r.followsApache() {
		o.Peers = r.repairSources
	}
	if role == Master {
		s.source = mirror.NewSource(o.FS, o.Dir)
		o.Role, o.FS = spool.Leader, s.source.NoWait()
	}
	var err error
	if s.spool, err = open(o); err != nil {
		return nil, err
	}
	if role == Master {
		s.allowDeletion = s.spool.DeferDeletion()
	}
	s.incarnation = rand.Text()
	if previous := r.store.Load(); previous != nil && previous.spool.End() <= s.spool.End() {
		s.incarnation = previous.incarnation
	}
	saved := r.meta.get()
	s.standby, err = r.o.NewStandby(Store{
		Spool: s.spool, FS: r.o.Store.FS, Term: saved.Term, Address: r.address,
		SeeksSlaves: role == Master && len(saved.Peers) == 0 && r.currentSettings().MinInSync > 1,
	})
	if err != nil {
		return nil, errors.Join(err, s.spool.Close())
	}
	r.store.Store(s)
	return s, nil
}

// runningStore returns the current store, running. It opens a new one unless that is open for the role.
func (r *Replica) runningStore(role Role) (s *store, err error) {
	if s = r.store.Load(); s.closed.Load() || (s.source != nil) != (role == Master) {
		r.closeStore()
		if s, err = r.openStore(role, spool.Open); err != nil {
			return nil, err
		}
	}
	r.runStore(s)
	return s, r.disownLosses()
}

func (r *Replica) runStore(s *store) {
	if s.spoolTask == nil {
		s.spoolTask, s.standbyTask = r.start("store", s.spool.Run), r.start("standby", s.standby.Run)
	}
}

// closeStore closes the store for a reopening, which recovers whatever could not be saved.
func (r *Replica) closeStore() {
	if err := r.store.Load().close(); err != nil {
		r.log.Warn("cannot stop the store cleanly; reopening it as after a crash", "err", err)
	}
}

// close stops the standby and the spool. Further calls do nothing.
func (s *store) close() error {
	if s.closed.Swap(true) {
		return nil
	}
	if s.spoolTask != nil {
		return errors.Join(s.standbyTask.stop(), s.spoolTask.stop())
	}
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = s.standby.Run(ended) // only releases it
	return s.spool.Close()
}
