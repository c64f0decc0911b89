package lanes

import (
	"cmp"
	"context"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/timestamps"
)

// A Set forwards each local queue to the upstreams that the rules name, as queues come into being. Its
// methods may be called concurrently.
//
// Lock order: operating, mu, forwarder.mu, ledger.saving, scheduler.mu, ledger.mu or tick.mu. All others are leaves.
type Set struct {
	o       Options
	spool   *spool.Spool
	opened  time.Time // a replica makes a new Set at each promotion
	read    reader
	pacer   *pacer
	planner planner
	plan    atomic.Pointer[plan]
	keyed   atomic.Int32 // forwarders that keep keys in memory
	hurried atomic.Int32 // callers of SuspendLinger
	changed wake.Signal  // wakes Run
	due     wake.Signal  // wakes maintain
	losses  lossQueue
	replays replayJobs

	timestamps *timestamps.Table
	sweptKeys  atomic.Int64 // that all sweeps track

	operating longlock.Mutex // one change of settings or cursors at a time
	history   history
	releases  map[string]release  // by upstream
	retiring  map[laneKey]release // changed under mu too, so that either lock allows a read

	mu       sync.Mutex
	lanes    map[laneKey]*lane // those of former rules too
	known    int               // queues that have their forwarders
	applying bool              // cursors may change their names, so no forwarder is added
}

// New creates the lanes of the existing queues, and starts nothing.
func New(o Options, sp *spool.Spool) (*Set, error) {
	if o.FS == nil {
		o.FS = segment.OS()
	}
	if o.Sidecar == nil {
		o.Sidecar = noSidecar{}
	}
	s := &Set{
		o: o, spool: sp, opened: time.Now(), read: sp.Read, pacer: newPacer(o.Host.Accepted), changed: wake.NewSignal(), due: wake.NewSignal(),
		lanes: map[laneKey]*lane{}, releases: map[string]release{}, retiring: map[laneKey]release{},
	}
	s.planner.woken = wake.NewSignal()
	s.plan.Store(&plan{})
	if err := s.history.open(o.FS, filepath.Join(o.Dir, "upstreams.json"), o.Logger); err != nil {
		return nil, err
	}
	if err := s.replays.open(o.FS, filepath.Join(o.Dir, "replays.json"), o.Logger); err != nil {
		return nil, err
	}
	sp.KeepForReplays(s.replays.unread)
	if err := s.Check(o.Settings); err != nil {
		return nil, err
	}
	table, err := timestamps.Open(sp, o.FS, filepath.Join(o.Dir, "timestamps.json"), o.Logger)
	if err != nil {
		return nil, err
	}
	s.timestamps = table
	s.Apply(o.Settings)
	s.o.Settings = Settings{} // or replaced senders would never be freed
	s.warnOfOrphans()
	return s, nil
}

// Run runs senders, schedulers and forwarders until running ends or a sender fails permanently.
func (s *Set) Run(running context.Context) error {
	ctx, stop := context.WithCancel(context.WithoutCancel(running))
	defer stop()
	group, ctx := errgroup.WithContext(ctx)
	for worker := range plannerWorkers {
		group.Go(func() error { s.planner.work(ctx, worker); return nil })
	}
	group.Go(func() error { s.maintain(ctx); return nil })
	group.Go(func() error { s.timestamps.Run(ctx); return nil })
	group.Go(func() error { s.watchTrends(ctx); return nil })
	group.Go(func() error { s.runRevivals(ctx); return nil })
	group.Go(func() error { s.runReplays(ctx); return nil })
	group.Go(func() error { s.followClock(ctx); return nil })
	hourly := time.NewTicker(time.Hour)
	defer hourly.Stop()
	for cmp.Or(running.Err(), ctx.Err()) == nil {
		s.mu.Lock()
		for _, sched := range s.plan.Load().schedulers {
			if sender := sched.sender.Load(); !sender.running {
				sender.running = true
				group.Go(func() error { return sender.run(sched.name) })
				group.Go(func() error { sched.followReroutes(sender); return nil })
				group.Go(func() error { sched.followLink(sender); return nil })
				group.Go(func() error { s.keepContact(sched, sender); return nil })
			}
			if !sched.running {
				sched.running = true
				group.Go(func() error { sched.run(ctx, s.learnTime); return nil })
			}
		}
		more := s.addForwardersLocked()
		s.mu.Unlock()
		select {
		case <-running.Done():
		case <-ctx.Done():
		case <-more:
		case <-s.changed:
		case <-hourly.C: // a host without a clock counts its day by this
			s.saveQuotas()
		}
	}
	deadline := time.Now().Add(stopPeriod)
	s.sendLingering(ctx, deadline)
	stop()
	s.stopSenders(deadline)
	defer s.saveQuotas()
	return group.Wait()
}

// stopPeriod is how long a shutdown waits for acknowledgements, so that the next start need not repeat them.
const stopPeriod = 2 * time.Second

func (s *Set) stopSenders(deadline time.Time) {
	for _, sched := range s.plan.Load().schedulers {
		for !sched.idle() && (!s.o.Handover || !sched.down()) && time.Now().Before(deadline) {
			time.Sleep(time.Millisecond)
		}
		sched.retire()
	}
}

// maintain repairs losses and removes the cursors of former lanes.
func (s *Set) maintain(ctx context.Context) {
	for ctx.Err() == nil {
		wake.SleepOr(ctx, min(s.repairLosses(ctx), s.retire(ctx)), s.due)
	}
}

func (s *Set) saveQuotas() {
	for _, sched := range s.plan.Load().schedulers {
		sched.saveQuota()
	}
}

// addForwardersLocked gives new queues their forwarders. The channel is closed when there are more queues.
func (s *Set) addForwardersLocked() <-chan struct{} {
	if s.applying {
		return nil
	}
	queues, more := s.spool.QueuesAfter(s.known)
	s.known += len(queues)
	for _, q := range queues {
		for _, r := range s.plan.Load().routes(q.Topic()) {
			key := laneKey{r.Upstream, q.Topic()}
			if s.lanes[key] == nil {
				s.lanes[key] = &lane{set: s, laneKey: key, added: true}
			}
			l := s.lanes[key]
			l.route.CompareAndSwap(nil, r)
			f := l.forwarderLocked(q)
			if f == nil {
				f = newForwarder(l, q)
				l.forwarders = append(l.forwarders, f)
			}
			// The cursor retains messages from now on. The forwarder asks again, and reports an error.
			_, _ = s.spool.Cursor(r.Upstream, q, s.startOffset(r.rule, q))
			f.wake()
		}
	}
	return more
}

// activeLanes returns the forwarders of the current rules, also for queues that Run has not seen yet.
func (s *Set) activeLanes() map[*lane][]*forwarder {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addForwardersLocked()
	active := make(map[*lane][]*forwarder, len(s.lanes))
	for _, l := range s.lanes {
		if l.route.Load() != nil {
			active[l] = l.forwarders
		}
	}
	return active
}

// forwarder returns nil if the queue has never had a lane to the upstream in this process.
func (s *Set) forwarder(upstream string, q *spool.Queue) *forwarder {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addForwardersLocked()
	if l := s.lanes[laneKey{upstream, q.Topic()}]; l != nil {
		return l.forwarderLocked(q)
	}
	return nil
}

// Readers names the upstreams that have a lane for a topic, and so a cursor in each of its queues.
// It takes no lock.
func (s *Set) Readers(topic string) (names []string) {
	for _, r := range s.plan.Load().rules.of(topic) {
		names = append(names, r.Upstream)
	}
	return names
}

// CanDelay reports whether a topic has upstreams, and all of them hold delayed messages until they are due.
// It takes no lock.
func (s *Set) CanDelay(topic string) bool {
	routes := s.plan.Load().routes(topic)
	for _, r := range routes {
		for _, sched := range r.schedulers {
			if canDelay := sched.sender.Load().CanDelay; canDelay == nil || !canDelay() {
				return false
			}
		}
	}
	return len(routes) > 0
}

// Queues returns the number of queues that a topic has at the first of its upstreams that knows it.
func (s *Set) Queues(ctx context.Context, topic string) (int, bool) {
	for _, r := range s.plan.Load().routes(topic) {
		if n, err := r.schedulers[0].sender.Load().QueuesOf(ctx, r.topic); err == nil && n > 0 {
			return n, true
		}
	}
	return 0, false
}

// measure returns the size of n of the messages from a cursor on, and the age of the first.
func (s *Set) measure(c *spool.Cursor, n int64) (bytes int64, oldest time.Duration) {
	all, bytes, oldest := s.o.Streams.Backlog(c.Queue(), c.Offset())
	if n < all {
		bytes = bytes / all * n
	}
	return bytes, oldest
}
