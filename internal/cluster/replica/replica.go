package replica

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// A Replica is one copy of a replicated store. Its methods may be called concurrently.
type Replica struct {
	o        Options
	log      *slog.Logger
	security wire.Security
	lock     segment.Lock
	listener net.Listener
	address  string // advertised
	meta     *metaFile
	progress *progressFile
	// elections is nil unless the configured role is Auto.
	elections *elections

	store  atomic.Pointer[store]  // the last one opened
	master atomic.Pointer[master] // set while the replica leads
	slave  atomic.Pointer[slave]  // set while it follows
	// delisted overrides meta.Promotable, which a slave whose disk has failed cannot change.
	delisted atomic.Bool
	// caughtUp is true once this process has led, or has had all that a master had.
	caughtUp atomic.Bool
	// unsavedLacks overrides meta.Lacks likewise. applying is held while a slave changes its state files.
	unsavedLacks atomic.Pointer[string]
	applying     longlock.Mutex

	// peers has the limits and profiles of the other replicas, and outlives role changes.
	peers     peerTable
	fullSince atomic.Pointer[time.Time] // nil while the disk has space

	// requests are executed by the goroutine of Run, so that role changes never overlap.
	requests chan request
	// retry ends a slave's pause between two searches for its master.
	retry       wake.Signal
	fail        context.CancelCauseFunc // ends Run
	started     chan struct{}
	markStarted func()
	stopped     chan struct{}

	mu       sync.Mutex
	settings Settings
	hint     masterHint
}

// A masterHint is the master according to the name server or an operator's request.
type masterHint struct{ broker, replication string }

// Open locks and recovers the store, binds the replication port and builds the first standby. The
// caller must then call Run or Close.
func Open(o Options) (*Replica, error) {
	o.Store.FS = cmp.Or(o.Store.FS, segment.OS())
	o.Store.Clock = cmp.Or(o.Store.Clock, clock.New(clock.Options{Wall: o.Store.Now})) // it outlasts each opening of the spool
	o.Network = sockets.OrSystem(o.Network)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.MaxLag = cmp.Or(o.MaxLag, 3*time.Second)
	r := &Replica{
		o: o, log: o.Logger, settings: o.Settings,
		requests: make(chan request), retry: wake.NewSignal(), started: make(chan struct{}), stopped: make(chan struct{}),
	}
	r.markStarted = sync.OnceFunc(func() { close(r.started) })
	if err := r.open(); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

func (r *Replica) open() (err error) {
	fsys, dir := r.o.Store.FS, r.o.Store.Dir
	if r.security, err = wire.NewSecurity(r.o.Secrets); err != nil {
		return err
	}
	if err := fsys.MkdirAll(dir); err != nil {
		return err
	}
	if r.lock, err = lockAndRecover(fsys, dir); err != nil {
		return err
	}
	if r.meta, err = loadMeta(fsys, dir); err != nil {
		return err
	}
	if r.listener, err = r.o.Network.Listen(r.o.Listen); err != nil {
		return err
	}
	r.address = advertised(r.o.Advertise, r.Addr())
	r.proveStoredState()

	// A slave that is now configured as master stays a slave until Run has checked the promotion.
	m := r.meta.get()
	switch {
	case r.o.Role == Auto: // each start needs an election, in case the disk has lost something
		if m.Role == Master && m.Configured != Auto {
			m.ManualTerm = m.Term
		}
		m.Store, m.Role, m.Configured = cmp.Or(m.Store, rand.Text()), Slave, Auto
	case m.Configured == Auto: // becoming the master then opens a term, which outdates the controllers' record
		m.Role, m.Configured = Slave, Slave
	case m.Store == "" && r.o.Role == Master:
		m.Store, m.Role, m.Configured, m.Term, m.LatestTerm = rand.Text(), Master, Master, 1, 1
	case m.Store == "":
		m.Store, m.Role, m.Configured = rand.Text(), Slave, Slave
	case r.o.Role != m.Configured && (r.o.Role == Slave || m.Role == Master):
		m.Role, m.Configured = r.o.Role, r.o.Role
	}
	m.Promotable = m.Promotable && !m.Dispensable
	// The backup of another replica lists this one.
	m.Peers = slices.DeleteFunc(slices.Clone(m.Peers), func(p wire.Peer) bool { return p.ID == r.o.ID })
	if r.o.Role == Auto {
		if r.elections, err = newElections(r); err != nil {
			return err
		}
	}
	// The store comes first, because its lock also excludes a process that does not replicate.
	if _, err := r.openStore(m.Role, spool.Open); err != nil {
		return err
	}
	if r.progress, err = openProgress(fsys, dir); err != nil {
		return err
	}
	if err := r.meta.update(func(saved *meta) { *saved = m }); err != nil {
		return err
	}
	if err := r.checkLogEnd(); err != nil {
		return err
	}
	return r.disownLosses()
}

// advertised fills in what the configured address leaves to the bound one.
func advertised(configured, bound string) string {
	host, port, err := net.SplitHostPort(cmp.Or(configured, bound))
	if err != nil {
		host, port = configured, "0"
	}
	if port == "0" {
		_, port, _ = net.SplitHostPort(bound)
	}
	return net.JoinHostPort(host, port)
}

// Addr returns the bound address of the replication port.
func (r *Replica) Addr() string { return sockets.Address(r.listener.Addr()) }

// Started is closed once the service runs, or it is clear that the replica is a slave or has to wait for slaves.
func (r *Replica) Started() <-chan struct{} { return r.started }

// Close releases a replica that is not running.
func (r *Replica) Close() (err error) {
	if s := r.store.Load(); s != nil {
		err = s.close()
	}
	if r.progress != nil {
		_ = r.progress.file.Close() // what matters has been synced
	}
	if r.listener != nil {
		_ = r.listener.Close()
	}
	if r.lock != nil {
		err = errors.Join(err, r.lock.Close())
		r.lock = nil
	}
	return err
}

// Run leads or follows until ctx ends or a part fails, and then releases the replica. A master first
// sends its connected slaves all that it has, and with the role Auto lets one of them be elected. Call Run once.
func (r *Replica) Run(ctx context.Context) error {
	defer close(r.stopped)
	runCtx, fail := context.WithCancelCause(ctx)
	r.fail = fail
	// The port stays open during the stop, so that slaves can get the last changes.
	listenCtx, stopListening := context.WithCancel(context.WithoutCancel(ctx))
	var background sync.WaitGroup
	background.Go(func() { r.listen(listenCtx) })
	background.Go(func() { r.saveProgress(listenCtx) })
	if r.meta.get().Configured != r.o.Role {
		background.Go(func() { r.promoteAtStart(runCtx) })
	}
	if r.elections != nil {
		background.Go(func() { r.elections.run(listenCtx, runCtx) })
	}

	for runCtx.Err() == nil {
		run := r.follow
		if r.meta.get().Role == Master {
			run = r.lead
		}
		if err := run(runCtx); segment.NoSpace(err) || errors.Is(err, spool.ErrFull) {
			r.awaitSpace(runCtx, err)
		} else if err != nil {
			fail(fmt.Errorf("replication: %w", err))
		}
	}
	if r.elections != nil {
		r.elections.awaitSuccessor()
	}
	stopListening()
	background.Wait()
	var failure error
	if cause := context.Cause(runCtx); !errors.Is(cause, context.Cause(ctx)) {
		failure = cause
	}
	fail(nil)
	return errors.Join(failure, r.Close())
}

func (r *Replica) currentSettings() Settings {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.settings
}

// SetMaster passes on the master's addresses for clients and for replication. Either may be empty.
func (r *Replica) SetMaster(brokerAddr, haAddr string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := masterHint{cmp.Or(brokerAddr, r.hint.broker), cmp.Or(haAddr, r.hint.replication)}
	if next != r.hint {
		r.hint = next
		r.retry.Notify()
	}
}

// heartbeatInterval is the longest pause between two frames, and between two reviews of the in-sync set.
func (r *Replica) heartbeatInterval() time.Duration {
	return max(time.Millisecond, min(r.o.MaxLag/6, 500*time.Millisecond))
}

// silenceTimeout ends a connection. It is long enough for a peer with any max_lag.
func (r *Replica) silenceTimeout() time.Duration { return max(r.o.MaxLag, 2*time.Second) }
