package delay

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// Options configure a Scheduler.
type Options struct {
	Spool *spool.Spool
	// Release stores messages in the topics that they name: durable when it returns nil,
	// none of them on an error. It must pass them through SetAside.
	Release func(ctx context.Context, messages []message.Message) error
	// Replace is Release for messages whose files in the log have to go. It has to have room
	// when Release has used up all there is for it.
	Replace func(ctx context.Context, messages []message.Message) error
	Dir     string // the store's; progress is in its directory config
	Levels  message.DelayLevels
	// MaxDelay is how far ahead a time may be; 10 years.
	MaxDelay time.Duration
	FS       segment.FS
	Logger   *slog.Logger
	Now      func() time.Time // wall clock
	// Monotonic makes levels and durations keep their length when the wall clock is set. Without it they follow Now,
	// except that those of Accept never end early.
	Monotonic bool
	// Sidecar says that the caller uses Accept and Hidden. Delayed messages that an earlier version
	// left in their topics then get local copies too.
	Sidecar bool
	// Marks, which the broker provides, stores the progress with each released message. If it is nil,
	// a crash repeats the releases of the last second.
	Marks markStore

	opened time.Time
}

const (
	// saveInterval is how often the state files are brought up to date.
	saveInterval = time.Second
	// recheck is how long a wait lasts at most: the wall clock may have been set.
	recheck = time.Second

	batchMessages = 1024
	batchBytes    = 1 << 20
	keepBytes     = 64 << 10 // of a batch's memory, by a level that rests

	// roomForWait is how much the properties of a message may grow while it waits.
	roomForWait = 160
	// roomForTimes is what the times of a delivery take in the properties, or the numbers of a copy.
	roomForTimes = 64
)

// A Scheduler delivers the delayed messages of one store.
type Scheduler struct {
	o      Options
	levels *levels
	timer  *timer

	migration *migration // nil without Options.Sidecar
}

// Open reads how far deliveries are. The Spool is open, and does not delete messages that
// still wait from then on.
func Open(o Options) (*Scheduler, error) {
	if o.MaxDelay <= 0 {
		o.MaxDelay = 10 * 365 * 24 * time.Hour
	}
	if o.FS == nil {
		o.FS = segment.OS()
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	o.opened = time.Now()
	s := &Scheduler{o: o}
	err := o.FS.MkdirAll(filepath.Join(o.Dir, "config"))
	if err != nil {
		return nil, err
	}
	if s.levels, err = openLevels(&s.o, filepath.Join(o.Dir, "config", "delayOffset.json")); err != nil {
		return nil, fmt.Errorf("delay levels: %w", err)
	}
	if o.Sidecar {
		if s.migration, err = openMigration(&s.o); err != nil {
			return nil, fmt.Errorf("migration of delayed messages: %w", err)
		}
		o.Spool.HoldBy(s.migration.hold)
	}
	if s.timer, err = openTimer(&s.o); err != nil {
		return nil, fmt.Errorf("timer: %w", err)
	}
	o.Spool.HoldBy(s.hold)
	return s, nil
}

// Run delivers messages when they are due, until ctx ends. Progress is saved then.
func (s *Scheduler) Run(ctx context.Context) error {
	working, stop := context.WithCancel(ctx)
	defer stop()
	group, working := errgroup.WithContext(working)
	for _, l := range s.levels.all {
		group.Go(func() error { return l.run(working) })
	}
	group.Go(func() error { return s.timer.watch(working) })
	group.Go(func() error { return s.timer.run(working) })
	group.Go(func() error { return s.keep(working) })
	if s.migration != nil {
		group.Go(func() error { s.migration.run(working); return nil })
	}
	err := group.Wait()
	saved := errors.Join(s.levels.save(), s.timer.stop())
	if segment.NoSpace(saved) || errors.Is(saved, spool.ErrBroken) {
		s.o.Logger.Error("cannot save the progress of delayed messages; the next start takes it from the log", "err", saved)
		return err
	}
	return errors.Join(err, saved)
}

// Close gives back the files of a Scheduler that will not run.
func (s *Scheduler) Close() error { return s.timer.check.close() }

// keep saves progress.
func (s *Scheduler) keep(ctx context.Context) error {
	save := func() error {
		s.timer.taken.tick(saveInterval)
		s.timer.delivered.tick(saveInterval)
		return errors.Join(s.levels.save(), s.timer.save(false))
	}
	state.NewSaver(state.SaverOptions{
		Save: save, Interval: saveInterval, Activity: s.o.Spool.Activity(), // all progress follows an append
		Logger: s.o.Logger, Subject: "the progress of delayed messages", Effect: "retrying",
	}).Loop(ctx)
	return nil
}

var (
	errHeld = errors.New("delayed messages in it are being copied")
	errFull = errors.New("nearly all that is kept are delayed messages that still wait")
)

// hold is a spool.Holder: it frees files of the log of messages that wait.
func (s *Scheduler) hold(before int64) error {
	free := s.timer.free(before)
	for _, l := range s.levels.all {
		free = l.free(before) && free
	}
	switch {
	case free:
		return nil
	case s.timer.lap.inVain.Load():
		return errFull
	}
	return errHeld
}

// A room is how far the log is to be freed of messages that wait, and is.
type room struct {
	wanted, freed atomicOffset
	wake          wake.Signal
}

// ask tells whether it is free up to a log offset, and has it freed otherwise.
func (r *room) ask(before int64) bool {
	if r.freed.Load() >= before {
		return true
	}
	r.wanted.raise(before)
	r.wake.Notify()
	return false
}

// asked is the log offset before which messages are to be stored anew; ok is false when
// none are.
func (r *room) asked() (before int64, ok bool) {
	before = r.wanted.Load()
	return before, before > r.freed.Load()
}
