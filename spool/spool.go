package spool

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/internal/keyindex"
	"github.com/sluicemq/sluice/spool/internal/retention"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/segment"
)

// A Spool is an open store. Open recovers it and starts nothing; Run does the background work. All
// other methods may be called concurrently. Before Run, messages are accepted, and dispatched only when they are read.
type Spool struct {
	o           Options
	dir         *storedir.Dir
	log         *commitlog.Log
	queues      *consumequeue.Store
	index       *keyindex.Index
	retention   *retention.Manager
	checkpoints *checkpointer

	lastRun   storedir.LastRun
	endAtOpen int64 // of the log

	// life is read-locked by calls that change files, so that none runs after the directory is unlocked.
	life  sync.RWMutex
	parts []io.Closer // in the order of opening; nil once closed
}

// Crashed reports that the store had no clean shutdown, so the log may have lost its end.
// A Follower never has one.
func (s *Spool) Crashed() bool { return s.lastRun.Shutdown != storedir.Clean }

// Run flushes, dispatches, indexes, prepares segments, applies retention and saves cursors and
// checkpoints until ctx ends. When it returns nil, everything appended is on disk, everything
// committed is dispatched, and the directory is unlocked. It may be called once.
func (s *Spool) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { s.log.Flusher.Run(ctx) })
	wg.Go(func() { s.log.Preparer.Run(ctx) })
	wg.Go(func() { s.queues.RunDispatch(ctx) })
	wg.Go(func() { s.queues.Cursors().RunSave(ctx, func() bool { return s.retention.Err() != nil }) })
	wg.Go(func() { s.index.Run(ctx) })
	wg.Go(func() { s.retention.Run(ctx) })
	wg.Go(func() { s.checkpoints.run(ctx) })
	if s.o.Peers != nil {
		wg.Go(func() { s.runRepairs(ctx) })
		wg.Go(func() { s.runScrub(ctx) })
	}
	wg.Wait()
	return s.stop()
}

// stop shuts down cleanly. A power cut at any step only causes a recovery at the next start.
func (s *Spool) stop() (err error) {
	defer func() { err = errors.Join(err, s.close(err == nil)) }()
	s.log.StopAppends()
	if err := s.log.Flush(context.Background()); err != nil {
		return err
	}
	if err := s.queues.DispatchAll(); err != nil {
		return err
	}
	if err := s.queues.Cursors().Save(); segment.NoSpace(err) {
		s.o.Logger.Warn("cannot save cursors: disk full; messages will be read again", "err", err)
	} else if err != nil {
		return err
	}
	if err := s.log.Failure(); err != nil {
		return err // the next start must recover
	}
	s.index.Shutdown()
	if err := s.checkpoints.save(); err != nil {
		return err
	}
	if err := s.shrinkQueues(); err != nil {
		s.o.Logger.Warn(cannotShorten, "err", err)
	}
	s.retention.SaveClock()
	if s.checkpoints.Offset() < s.log.End() || s.o.Role == Follower {
		// The next start is as after a crash: uncommitted records follow the checkpoint, or the leader has more.
		if err := s.dir.MarkPaused(); err != nil {
			s.o.Logger.Warn("cannot record the clean shutdown; 'sluice spool verify' will show a crash", "err", err)
		}
		return nil
	}
	return s.dir.MarkStopped()
}

const cannotShorten = "cannot shorten the store's sparse files; a copy may fit on this disk only with its holes"

// shrinkQueues closes the holes that deleted messages have left in packed queues, for a few seconds at most.
func (s *Spool) shrinkQueues() error {
	for began := time.Now(); time.Since(began) < 5*time.Second; {
		moved, err := s.queues.Shrink()
		if !moved {
			return err
		}
		if err := s.checkpoints.save(); err != nil {
			return err
		}
	}
	return context.DeadlineExceeded
}

// Close releases a spool that is not running. It leaves the store as a crash would, so the next Open recovers.
func (s *Spool) Close() error { return s.close(false) }

// close closes the parts. synced says that their files are durable.
func (s *Spool) close(synced bool) error {
	s.life.Lock()
	defer s.life.Unlock()
	if s.log != nil {
		s.log.StopAppends() // an append can reach the other parts through retention
	}
	var errs []error
	for _, part := range slices.Backward(s.parts) {
		if part == s.dir && synced { // the last part, which holds the lock
			s.cutHoles()
		}
		errs = append(errs, part.Close())
	}
	s.parts = nil
	return errors.Join(errs...)
}

func (s *Spool) cutHoles() {
	dirs := slices.Concat(keyindex.Dirs(), []string{commitlog.DirName, commitlog.SpareDir, consumequeue.FilesDir})
	if err := s.dir.CutHoles(dirs...); err != nil {
		s.o.Logger.Warn(cannotShorten, "err", err)
	}
}

// whileOpen calls f and delays Close until it returns. After Close it returns ErrClosed, because the
// directory may belong to another process.
func (s *Spool) whileOpen(f func() error) error {
	s.life.RLock()
	defer s.life.RUnlock()
	if s.parts == nil {
		return ErrClosed
	}
	return f()
}
