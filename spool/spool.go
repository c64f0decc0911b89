package spool

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/positions"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/tombstones"
)

// A Spool is an open store. Open recovers and starts nothing; Run does the
// work in the background; all other methods may be called concurrently, and
// before Run: messages are then taken, but not dispatched.
type Spool struct {
	o    Options
	fs   segment.FS
	log  *slog.Logger
	lock segment.Lock

	wrote    *atomic.Int64 // bytes that were written to files
	opened   int64         // log end when it was opened
	floorsAt time.Time     // used by retain only
	awaited  bool          // used by retain only: expired segments wait for the Holder

	seq     *segment.Sequence
	held    *held.Set // records from before seq that cursors hold
	table   table
	layout  atomic.Pointer[unitStore] // set by recovery, and once more by packQueues
	check   checkpointFile
	tombs   *tombstones.File // guarded by dispatch.mu
	losses  lossLedger
	clock   retentionClock
	amiss   map[int64]string // what Open found wrong with log files, by their base
	plain   int64            // log offset from which on records carry a record CRC
	reach   int64            // what Open searches behind the log's end, 0 for all there is
	foreign bool             // RocketMQ's broker had the store last
	crashed bool             // nobody stopped it properly before Open
	ballast atomic.Bool      // the file that a full disk gives up is there

	stall    stallWatch
	appendMu sync.Mutex
	w        writer // guarded by appendMu

	gate    gate
	noNext  atomic.Bool // the preparer found no room, and waits for a round of retention
	broken  atomic.Pointer[error]
	written atomic.Int64 // log end
	durable atomic.Int64 // log offset before which all is on disk
	checked atomic.Int64 // dispatched offset of the last checkpoint
	backAt  atomic.Int64 // log offset where store time last went back

	commit   committer
	dispatch dispatcher
	cursors  cursorSet
	keys     keyIndex

	retireMu sync.Mutex // one change of the log's beginning at a time
	holders  atomic.Pointer[[]Holder]
	minsFor  atomic.Int64 // log offset of the beginning that the queues' minimums are of

	lastStoreTimes map[int64]int64 // ms by segment base, see youngBeforeClockStep; guarded by retireMu

	anew      atomic.Int64 // log offset behind the last record that takes the place of an older one
	reclaimer reclaimer

	retention atomic.Pointer[Retention]

	lazy, prepareWake, retainWake chan struct{}
	retainNow                     chan chan<- struct{} // who waits for a round of retention

	counters counters
	faults   faultLog
	recent   recent
	chunks   chunksRead

	life     sync.RWMutex // held for reading by what changes files on behalf of a caller
	released bool         // guarded by life
}

// Open locks the directory, made if need be, recovers what is in it and
// returns a spool ready for appends and reads. It starts no goroutine. A
// directory in use fails with an error that wraps segment.ErrLocked.
func Open(o Options) (*Spool, error) {
	if err := o.setDefaults(); err != nil {
		return nil, err
	}
	counted := &countedFS{FS: o.FS}
	s := &Spool{
		fs: counted, wrote: &counted.written,
		o: o, log: o.Logger, stall: stallWatch{begun: time.Now()},
		table:       table{topics: make(map[string]*topic)},
		dispatch:    dispatcher{wake: make(chan struct{}, 1), started: make(map[*Queue]bool)},
		cursors:     cursorSet{wake: make(chan struct{}, 1)},
		keys:        newKeyIndex(),
		lazy:        make(chan struct{}, 1),
		prepareWake: make(chan struct{}, 1),
		retainWake:  make(chan struct{}, 1),
		retainNow:   make(chan chan<- struct{}),

		lastStoreTimes: make(map[int64]int64),
	}
	s.retention.Store(&Retention{MaxAge: o.MaxAge, MaxUsed: o.MaxUsed})
	if err := s.open(); err != nil {
		return nil, fmt.Errorf("open spool %s: %w", o.Dir, errors.Join(err, s.release()))
	}
	return s, nil
}

func (s *Spool) open() error {
	if err := s.fs.MkdirAll(s.o.Dir); err != nil {
		return err
	}
	lock, err := s.fs.Lock(s.path("lock"))
	if err != nil {
		if pid, perr := s.fs.ReadFile(s.path("abort")); perr == nil && errors.Is(err, segment.ErrLocked) {
			return fmt.Errorf("in use by process %s: %w", strings.TrimSpace(string(pid)), err)
		}
		return err
	}
	s.lock = lock
	if err := s.settleFormat(); err != nil {
		return err
	}
	if s.check.f, err = openCheckpoint(s.fs, s.path("checkpoint")); err != nil {
		return err
	}
	s.unloadForRecovery()
	if err := s.recover(); err != nil {
		return err
	}
	if err := s.omitCRCs(); err != nil {
		return err
	}
	s.minsFor.Store(s.seq.Base())
	s.opened = s.written.Load()
	s.anew.Store(s.opened) // the last process may have left such records unflushed
	s.clock = newRetentionClock(s.o.Now(), s.w.last, s.o.MaxAge)
	return nil
}

// settleFormat refuses a store of a later version, and says of which one this is.
func (s *Spool) settleFormat() error {
	found, err := segment.CheckFormat(s.fs, s.o.Dir)
	if errors.Is(err, segment.ErrStateLost) {
		s.log.Error("nothing says of which version the store is; taken for one of this version", "err", err)
		err = s.setAside(segment.FormatFile, segment.FormatFile+".bak")
	}
	if err != nil || found {
		return err
	}
	var needs []string
	if entries, _ := s.readDir(s.path(held.Dir)); len(entries) > 0 {
		needs = append(needs, segment.FeatureHeld)
	}
	if err := segment.WriteFormat(s.fs, s.o.Dir, needs...); err != nil {
		s.log.Warn("format not noted", "err", err) // as good as version 1, which needs nothing
	}
	return nil
}

// Crashed tells that the store had not been stopped properly: the log may have lost its end.
func (s *Spool) Crashed() bool { return s.crashed }

// Run does everything that goes on behind appends and reads: flushing,
// dispatch, preparing segments, retention, saving cursors and checkpoint. It
// returns when ctx has ended and all of that has; everything appended is then
// on disk and dispatched, and the directory is free. Run is called once.
func (s *Spool) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, part := range []func(context.Context) error{
		s.runFlush, s.runDispatch, s.runIndex, s.runPrepare, s.runRetain, s.runCursors, s.runCheckpoint,
	} {
		g.Go(func() error { return part(ctx) })
	}
	err := g.Wait()
	return errors.Join(err, s.stop())
}

// stop brings everything to disk and marks the store as properly stopped, line
// by line in an order in which a power cut only means another recovery.
func (s *Spool) stop() (err error) {
	defer func() { err = errors.Join(err, s.release()) }()
	s.gate.set(refuseClosed, ErrClosed)
	s.appendMu.Lock() // the append under way ends, no other begins
	s.appendMu.Unlock()
	if err := s.flushTo(context.Background(), s.written.Load()); err != nil {
		return err
	}
	if err := s.dispatchAll(); err != nil {
		return err
	}
	err = s.writeCursors((*positions.File).SettleList)
	if segment.NoSpace(err) {
		err = s.saveCursors()
	}
	if segment.NoSpace(err) {
		s.log.Warn("no room for new cursors; what they passed is read again", "err", err)
	} else if err != nil {
		return err
	}
	if err := s.settleTombstones(); err != nil {
		return err
	}
	s.closeIndex()
	if err := s.saveCheckpoint(); err != nil {
		return err
	}
	if err := s.fs.Remove(s.path("abort")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return s.fs.SyncDir(s.o.Dir)
}

// Close releases a spool that does not run, and leaves the store as a crash
// would: the next Open recovers.
func (s *Spool) Close() error { return s.release() }

var errClosed = ErrClosed // has an address

// release lets go of all files and, last, of the lock.
func (s *Spool) release() error {
	s.life.Lock()
	defer s.life.Unlock()
	if s.released {
		return nil
	}
	s.released = true
	s.gate.set(refuseClosed, ErrClosed)
	s.broken.CompareAndSwap(nil, &errClosed)
	s.appendMu.Lock()
	defer s.appendMu.Unlock()
	errs := []error{s.keys.abandon()}
	if s.layout.Load() != nil {
		errs = append(errs, s.units().close())
	}
	if s.seq != nil {
		errs = append(errs, s.seq.Close())
	}
	if s.held != nil {
		s.held.Close()
	}
	if s.check.f != nil {
		errs = append(errs, s.check.f.Close())
	}
	if s.cursors.file != nil {
		errs = append(errs, s.cursors.file.Close())
	}
	if s.tombs != nil {
		errs = append(errs, s.tombs.Close())
	}
	if s.lock != nil {
		errs = append(errs, s.lock.Close())
	}
	return errors.Join(errs...)
}

// enter keeps the spool from being released until life.RUnlock: after that the
// directory may be another process's. It fails when it is released already.
func (s *Spool) enter() error {
	s.life.RLock()
	if s.released {
		s.life.RUnlock()
		return ErrClosed
	}
	return nil
}
