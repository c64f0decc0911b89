package lanes

import (
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/streams"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// Streams is what lanes need of streams.Table, where the methods are described.
type Streams interface {
	Floor(q *spool.Queue) int64
	Passed(q *spool.Queue)
	Acknowledged(upstream string, q *spool.Queue, from, to int64)
	Lost(ctx context.Context, gap streams.Gap) error
	Backlog(q *spool.Queue, from int64) (messages, bytes int64, oldest time.Duration)
}

// Letters is what lanes need of deadletters.Store, where the methods are described.
type Letters interface {
	Park(ctx context.Context, upstream string, m *message.Message, key []byte, reason string) error
	Concerns(upstream, topic string) bool
	Hold(ctx context.Context, upstream string, m *message.Message, key []byte) (held bool, err error)
	Blocked(upstream, topic string) (keys int)
	Transfer(from, to string) error
	Discard(ctx context.Context, upstream string) error
}

// Options configure a Set. All but FS must be given.
type Options struct {
	Settings
	Dir      string     // for the lanes' own files; made when the first is written
	FS       segment.FS // nil: the operating system's
	Policy   func(topic string) *streams.Policy
	Streams  Streams
	Letters  Letters
	Accepted func() int64 // messages taken from producers so far
	Logger   *slog.Logger

	// Defer durably keeps a delayed message that an upstream cannot hold, and sends it when it is due.
	// If nil, such a message becomes a dead letter.
	Defer func(ctx context.Context, upstream string, m *message.Message, until time.Time) error
	// Barrier returns the offset from which a queue must not be forwarded yet, or math.MaxInt64. It is
	// called for each batch, and again shortly while it holds messages back. It may be nil.
	Barrier func(upstream string, q *spool.Queue) int64
}

// A Set keeps one lane running for each local queue and upstream that the rules join, as queues
// come into being. Its methods may be called concurrently.
//
// Lock order: operating, mu, ledger.saving, link.mu, ledger.mu. A lane's mu is a leaf.
type Set struct {
	o     Options
	spool *spool.Spool
	read  reader
	pacer *pacer
	plan  atomic.Pointer[plan]
	keyed atomic.Int32 // lanes that keep keys in memory
	bell  bell         // of Run

	operating sync.Mutex         // one change of settings or cursors at a time
	releases  map[string]release // by upstream
	retiring  map[laneKey]release

	mu      sync.Mutex
	lanes   map[laneKey]*lane // those of former rules too
	unbegun []*lane
	known   int // queues
}

type laneKey struct {
	upstream string
	queue    *spool.Queue
}

// New makes the lanes of the queues that are there, and starts nothing.
func New(o Options, sp *spool.Spool) (*Set, error) {
	if o.FS == nil {
		o.FS = segment.OS()
	}
	s := &Set{o: o, spool: sp, read: sp.Read, pacer: newPacer(o.Accepted), bell: newBell(),
		lanes: map[laneKey]*lane{}, releases: map[string]release{}, retiring: map[laneKey]release{}}
	s.plan.Store(&plan{})
	if err := s.Check(o.Settings); err != nil {
		return nil, err
	}
	s.Apply(o.Settings)
	s.o.Settings = Settings{} // or senders that are replaced would never be freed
	s.warnOfOrphans()
	return s, nil
}

// Run runs senders and lanes until ctx ends, or a sender fails for good.
func (s *Set) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	hourly := time.NewTicker(time.Hour)
	defer hourly.Stop()
	var retire <-chan time.Time
	for ctx.Err() == nil {
		s.mu.Lock()
		for _, k := range s.plan.Load().links {
			if sender := k.sender.Load(); !sender.started {
				sender.started = true
				group.Go(func() error { return sender.run(ctx, k.name) })
			}
		}
		more := s.joinLocked()
		for _, l := range s.unbegun {
			group.Go(func() error { l.run(ctx); return nil })
		}
		s.unbegun = nil
		s.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-more:
		case <-s.bell:
			retire = s.retire(ctx)
		case <-retire:
			retire = s.retire(ctx)
		case <-hourly.C: // a host without a clock counts its day by this
			s.settleLedgers()
		}
	}
	defer s.settleLedgers()
	return group.Wait()
}

func (s *sender) run(ctx context.Context, name string) error {
	defer context.AfterFunc(ctx, s.retire)()
	if err := s.Run(s.life); err != nil && s.life.Err() == nil {
		return fmt.Errorf("upstream %s: %w", name, err)
	}
	return nil
}

func (s *Set) settleLedgers() {
	for _, k := range s.plan.Load().links {
		k.ledger.settle()
	}
}

// joinLocked gives the queues that are new their lanes. The channel is closed when there are more.
func (s *Set) joinLocked() <-chan struct{} {
	queues, more := s.spool.QueuesAfter(s.known)
	s.known += len(queues)
	for _, q := range queues {
		for _, r := range s.plan.Load().routes(q.Topic()) {
			key := laneKey{r.Upstream, q}
			if s.lanes[key] == nil {
				s.lanes[key] = newLane(s, r.Upstream, q)
				s.unbegun = append(s.unbegun, s.lanes[key])
			}
			// It holds messages from now on. The lane asks again, and reports an error.
			_, _ = s.spool.Cursor(r.Upstream, q, q.Min())
			s.lanes[key].giveLocked(r)
		}
	}
	return more
}

// ruled lists the lanes of the present rules, also of queues that Run has not seen yet.
func (s *Set) ruled() (lanes []*lane) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.joinLocked()
	for _, l := range s.lanes {
		if l.given.Load() != nil {
			lanes = append(lanes, l)
		}
	}
	return lanes
}

// Check tells whether Apply can take the settings, and changes nothing. It refuses to lose an
// upstream that has a backlog, unless Drain, Transfer or Discard has just dealt with it.
func (s *Set) Check(to Settings) error {
	if _, err := to.compile(); err != nil {
		return err
	}
	s.operating.Lock()
	defer s.operating.Unlock()
	for _, o := range s.orphans(func(name, topic string) bool {
		_, stays := to.Upstreams[name]
		return !stays && s.plan.Load().links[name] != nil && topic != streams.GapTopic && s.releaseOf(name).how == kept
	}) {
		if o.Backlog > 0 {
			return fmt.Errorf("upstream %s cannot be removed: %d messages of %s wait for it; "+
				"first run 'sluice upstream drain %[1]s', or 'transfer', or 'discard'", o.Upstream, o.Backlog, o.Topic)
		}
	}
	return nil
}

// Apply puts settings into force that Check has accepted. Batches under way go on, unless their
// sender is replaced: that one is stopped, and the new one gets what it had not acknowledged.
func (s *Set) Apply(to Settings) {
	s.operating.Lock()
	defer s.operating.Unlock()
	rules, err := to.compile()
	if err != nil {
		s.o.Logger.Error("lanes keep their settings", "err", err)
		return
	}
	old, next := s.plan.Load(), &plan{rules, map[string]*link{}}
	for name, u := range to.Upstreams {
		if next.links[name] = old.links[name]; old.links[name] == nil {
			log := s.o.Logger.With("upstream", name)
			file := newStateFile[page](s.o.FS, filepath.Join(s.o.Dir, "link-"+url.PathEscape(name)+".json"))
			next.links[name] = newLink(name, openLedger(file, time.Now().Unix(), log), log)
		}
		next.links[name].apply(u.withDefaults())
	}
	s.bell.ring()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.plan.Store(next)
	for key, l := range s.lanes {
		if rules.join(key.upstream, key.queue.Topic()) {
			delete(s.retiring, key)
		} else if l.given.Swap(nil) != nil {
			s.abandon(key)
			l.bell.ring()
		}
	}
	s.known = 0
	s.joinLocked()
	for name, k := range old.links {
		if next.links[name] == nil {
			k.sender.Load().retire()
		}
	}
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
		for _, k := range r.links {
			if d, ok := k.sender.Load().Sender.(interface{ CanDelay() bool }); !ok || !d.CanDelay() {
				return false
			}
		}
	}
	return len(routes) > 0
}

// Queues is the number of queues that a topic has at the first of its upstreams that knows it.
func (s *Set) Queues(ctx context.Context, topic string) (int, bool) {
	for _, r := range s.plan.Load().routes(topic) {
		if n, err := r.links[0].sender.Load().Queues(ctx, r.topic); err == nil && n > 0 {
			return n, true
		}
	}
	return 0, false
}

// measure tells the size of n of the messages from a cursor on, and the age of the first.
func (s *Set) measure(c *spool.Cursor, n int64) (bytes int64, oldest time.Duration) {
	all, bytes, oldest := s.o.Streams.Backlog(c.Queue(), c.Offset())
	if n < all {
		bytes = bytes / all * n
	}
	return bytes, oldest
}
