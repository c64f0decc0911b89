package pop

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// Options are what a Service works with. All but the limits and times must be given.
type Options struct {
	Dir     string // where its files are
	FS      segment.FS
	Broker  string // the name in handles
	Cluster string
	Topics  *topics.Table
	Groups  *groups.Table
	Offsets *offsets.Table
	Spool   *spool.Spool
	// Release stores messages in the topics that they name: all of them, durably, or none.
	Release func(context.Context, []message.Message) error
	// Readable tells whether clients may read from this broker now.
	Readable func() bool
	// Filter compiles what a group wants of a topic. The texts are valid during the call.
	Filter func(topic string, kind, expression []byte) (spool.Filter, error)
	// Visible (may be nil) narrows a filter, or nil, to the records that consumers may get.
	Visible func(spool.Filter) spool.Filter
	// VisibleTo (may be nil) does the same for a group that reads a topic.
	VisibleTo func(group, topic string, f spool.Filter) spool.Filter
	// Returned (may be nil) is told of each unacknowledged message, before its copy is stored in a topic.
	Returned func(group, topic string, properties []byte)
	// Subscribes (may be nil) reports whether a group's connected members subscribe to a topic.
	Subscribes func(group, topic string) bool
	// Access (may be nil) decides which messages each consumer gets.
	Access *access.Control
	// Missed (may be nil) is told what each group subscribes to.
	Missed *missed.Table
	// AtHand tells whether a queue's first message is near the log's end.
	AtHand func(*spool.Queue) bool
	// Drained (may be nil) reports whether a group has acknowledged all ranges of a logical queue but the last. It may block.
	Drained func(ctx context.Context, topic, group string, items []protocol.LogicQueueMappingItem) bool
	// Popped (may be nil) counts what was given out.
	Popped func(topic, group string, messages, bytes int)
	Logger *slog.Logger
	Now    func() time.Time // wall clock

	MaxInFlight int           // check points, one for each queue that a pop took from; 400000
	MaxWaiting  int           // pops that wait for messages; 100000
	MaxHold     time.Duration // longest wait, whatever a client asks; 5 min
	SaveEvery   time.Duration // what a crash may take back of acknowledgements; 1 s
}

func (o *Options) setDefaults() {
	o.MaxInFlight = cmp.Or(o.MaxInFlight, 400_000)
	o.MaxWaiting = cmp.Or(o.MaxWaiting, 100_000)
	o.MaxHold = cmp.Or(o.MaxHold, 5*time.Minute)
	o.SaveEvery = cmp.Or(o.SaveEvery, time.Second)
	if o.Popped == nil {
		o.Popped = func(string, string, int, int) {}
	}
}

// A Service pops messages: it gives them to whoever of a group asks, hides them for a
// time, and gives them again when they are not acknowledged by then.
type Service struct {
	Options
	clock    clock
	inflight *inflight
	keeper   keeper
	orders   *orders
	parking  *parking
	leases   *leaseTable
	moves    *moves
	starting sync.Mutex  // held while a group gets its start in a topic
	takers   sync.Pool   // of *taker
	moved    atomic.Bool // an offset was, since the last save

	// attempting keeps two pops with one attempt id from taking different messages. The id's hash selects the lock.
	attempting [64]longlock.Mutex
}

// A clock gives the wall clock's time in ms since 1970, and does not follow its steps.
type clock struct{ began time.Time }

func (c clock) now() int64 { return c.began.UnixMilli() + time.Since(c.began).Milliseconds() }

// New opens a Service. What was in flight when the broker ended still is.
func New(o Options) (*Service, error) {
	o.setDefaults()
	s := &Service{Options: o, clock: clock{time.Now()}, inflight: newInflight(o.MaxInFlight, o.Spool.Activity()), parking: newParking(o.MaxWaiting)}
	s.moves = &moves{waiting: map[place]move{}, added: wake.NewSignal()}
	s.takers.New = func() any { return &taker{Service: s} }
	s.leases = newLeaseTable(s.clock)
	s.keeper = keeper{inflight: s.inflight, leases: s.leases, now: o.Now}
	committed := func(p place) int64 {
		if offset, ok := o.Offsets.Query(p.topic, p.group, p.queue); ok {
			return offset
		}
		return -1
	}
	if err := s.keeper.open(o.FS, filepath.Join(o.Dir, "popInFlight.json"), o.Logger, committed); err != nil {
		return nil, err
	}
	var err error
	s.orders, err = openOrders(o.FS, filepath.Join(o.Dir, "consumerOrderInfo.json"), o.Logger, o.Now(), committed, s.leases, o.Spool.Activity())
	if err == nil && len(s.leases.byName) > 0 {
		s.renameLeases(false)
		_ = s.Save() // keep retries, and reports a failure
	}
	return s, err
}

// Run gives back messages that were not acknowledged in time, ends waits, wakes pops and
// saves, until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	s.trackStored()
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return s.revive(ctx) })
	group.Go(func() error { return s.wake(ctx) })
	group.Go(func() error { return s.expire(ctx) })
	group.Go(func() error { return s.keep(ctx) })
	group.Go(func() error { return s.watchMoves(ctx) })
	group.Go(func() error { return s.adopt(ctx) })
	err := group.Wait()
	s.renameLeases(true)
	return errors.Join(err, s.Spool.UseBallast(func() error { return errors.Join(s.Save(), s.keeper.settle(), s.orders.settle()) }))
}

// Save makes durable what is in flight. It must be called before offsets are saved: they
// pass messages that only this table knows of.
func (s *Service) Save() error { return errors.Join(s.keeper.save(), s.orders.save()) }

// keep saves what is in flight, and then the offsets, so that little of what was
// acknowledged comes again after a crash.
func (s *Service) keep(ctx context.Context) error {
	save := func() error {
		s.leases.expire()
		s.orders.expire(s.clock.now())
		if s.moved.Swap(false) {
			return s.Offsets.Save() // which saves this first
		}
		return s.Save()
	}
	state.NewSaver(state.SaverOptions{
		Save: save, Interval: s.SaveEvery, Activity: s.Spool.Activity(),
		Logger: s.Logger, Subject: "popped messages", Effect: "retrying",
	}).Loop(ctx)
	return nil
}

// lock returns the lane of a place with its taking lock held. unlock must follow.
func (s *Service) lock(p place) *lane {
	l := s.inflight.enter(p)
	l.taking.Lock()
	return l
}

func (s *Service) unlock(l *lane) {
	l.taking.Unlock()
	s.inflight.leave(l)
}

// noteMove makes keep save the offsets.
func (s *Service) noteMove() {
	s.moved.Store(true)
	s.Spool.Activity().Note()
}

// Settled returns the offset before which a group whose offset is at has nothing in flight.
func (s *Service) Settled(topic, group string, queue int32, at int64) int64 {
	return s.inflight.least(place{topic, group, queue}, at)
}

// InFlight is how many messages of a queue a group has popped, in order or not, and not acknowledged.
func (s *Service) InFlight(topic, group string, queue int32) int {
	p := place{topic, group, queue}
	n := s.inflight.count(p)
	if o := s.orders.get(p); o != nil {
		if committed, ok := s.Offsets.Query(topic, group, queue); ok && committed == o.next { // otherwise the group was reset
			n += len(o.unacknowledged())
		}
	}
	return n
}

// Waiting is how many requests wait for messages.
func (s *Service) Waiting() int {
	s.parking.mu.Lock()
	defer s.parking.mu.Unlock()
	return len(s.parking.agenda.entries)
}
