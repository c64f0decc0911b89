package spool

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/sluicemq/sluice/internal/storage/apachestore"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/internal/keyindex"
	"github.com/sluicemq/sluice/spool/internal/retention"
	"github.com/sluicemq/sluice/spool/internal/seed"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/segment"
)

// Open creates the directory if necessary, locks it, recovers its content and returns a spool that is
// ready for appends and reads. It starts no goroutine. If the directory is in use, the error wraps segment.ErrLocked.
// It refuses, and leaves unchanged, a store of RocketMQ's broker with features that Sluice does not implement.
func Open(o Options) (*Spool, error) {
	if err := o.setDefaults(); err != nil {
		return nil, err
	}
	s := &Spool{o: o}
	if err := s.open(); err != nil {
		return nil, fmt.Errorf("open spool %s: %w", o.Dir, errors.Join(err, s.Close()))
	}
	return s, nil
}

// open opens and recovers the parts in the order of their dependencies.
func (s *Spool) open() error {
	if err := s.lockDir(); err != nil {
		return err
	}
	return s.openParts(nil)
}

func (s *Spool) lockDir() (err error) {
	if err := apachestore.Check(s.o.FS, s.o.Dir); err != nil {
		return err
	}
	if s.dir, err = storedir.Open(s.o.FS, s.o.Dir, s.o.Clock, s.o.Logger); err == nil {
		s.parts, s.dir.HasPeers = append(s.parts, s.dir), s.o.Peers != nil
	}
	return err
}

// openParts continues open in a locked directory. seeded is nil unless the queues come from a seed.
func (s *Spool) openParts(seeded *seed.Trailer) (err error) {
	o := &s.o
	file, st, err := s.startRun()
	if err != nil {
		return err
	}
	if seeded != nil {
		s.dir.RemoveRepairs(0, math.MaxInt64)
	}
	ages := retention.LoadClock(s.dir)
	if s.log, err = commitlog.Open(s.dir, file, st, o.logOptions()); err != nil {
		return err
	}
	s.parts, o.SegmentBytes = append(s.parts, s.log), s.log.SegmentBytes()
	var recovered commitlog.Recovered
	if s.queues, recovered, err = consumequeue.Open(s.dir, s.log, st, s.lastRun, o.queueOptions(seeded)); err != nil {
		return err
	}
	s.parts, s.endAtOpen = append(s.parts, s.queues), s.log.End()
	if recovered.Rebuilt {
		s.markUnqueued(0)
	}
	if s.index, err = keyindex.Open(s.dir, s.log, s.queues, st, s.lastRun, o.Index); err != nil {
		return err
	}
	s.parts = append(s.parts, s.index)
	s.checkpoints = &checkpointer{dir: s.dir, file: file, log: s.log, queues: s.queues, index: s.index}
	limits := o.retentionOptions()
	limits.TrimDerived = s.checkpoints.trimDerived
	s.retention = retention.New(s.dir, s.log, s.queues, s.checkpoints, ages, limits)
	s.dir.SaveLosses()
	if err := s.log.SaveExtent(); err != nil {
		return err
	}
	if st.Truncation != nil {
		err = s.completeTruncation()
	} else {
		err = s.saveRecovery(recovered, st)
	}
	if err != nil {
		return err
	}
	if err := file.ClearTruncation(); err != nil {
		return err
	}
	return s.allowPlainRecords()
}

// startRun reads how the last run ended and marks the store as running.
func (s *Spool) startRun() (file *checkpoint.File, st checkpoint.State, err error) {
	if file, st, err = checkpoint.Open(s.dir.FS, s.dir.Path(checkpoint.FileName)); err != nil {
		return nil, st, err
	}
	s.parts = append(s.parts, file)
	if free, total, err := s.dir.Space(); err == nil && total > 0 && free < storedir.BallastBytes {
		s.dir.DropBallast() // recovery may have to write queues
	}
	if s.lastRun, err = s.dir.LastRun(); err != nil {
		return nil, st, err
	}
	if s.lastRun.Foreign {
		st.Truncation, st.Extent = nil, checkpoint.Extent{} // RocketMQ's broker may have appended and deleted since
	}
	if s.Crashed() {
		if err := file.SyncAfterCrash(); err != nil {
			return nil, st, fmt.Errorf("sync checkpoint: %w", err)
		}
	}
	if err := s.dir.LoadLosses(); err != nil {
		return nil, st, err
	}
	return file, st, s.dir.MarkRunning(s.lastRun, s.o.Flush == FlushSync)
}

// saveRecovery saves a checkpoint if recovery changed something, and claims the store.
func (s *Spool) saveRecovery(r commitlog.Recovered, st checkpoint.State) error {
	if r.Unchanged {
		s.checkpoints.offset.Store(r.End)
		return s.dir.Claim(s.lastRun)
	}
	if s.checkpointStillValid(r, st) {
		s.checkpoints.overdue = true
		return s.dir.Claim(s.lastRun)
	}
	err := s.checkpoints.save()
	if segment.NoSpace(err) && !s.lastRun.Foreign && r.End >= r.From {
		s.o.Logger.Warn("cannot save checkpoint: disk full; the next start repeats the recovery", "err", err)
		return nil
	}
	if err != nil {
		return err
	}
	return s.dir.Claim(s.lastRun)
}

// checkpointStillValid reports whether recovery has only repeated what the crashed process did after its
// last checkpoint. The files are then as if that process were still running, and a power cut leaves what
// it would have left: the next start clears the same entries and replays from the same offset. So the start
// need not wait for a sync of every replayed queue.
func (s *Spool) checkpointStillValid(r commitlog.Recovered, st checkpoint.State) bool {
	saved := st.Slot
	switch {
	case s.lastRun.Shutdown != storedir.Crash || s.lastRun.Foreign:
		return false
	case saved == nil: // valid only if there has never been one
		return r.Intact && s.o.Role == Standalone && !st.Ours && st.LogicsTime == 0 && s.log.Base() == 0 && s.log.CRCFrom() == 0
	case r.Rebuilt || r.From != saved.Dispatched:
		return false
	}
	// With an unflushed tail, a checkpoint would also wait for a long flush.
	return s.log.Flushed() < r.End || r.Intact && s.o.Role == Standalone && saved.CRCFrom == s.log.CRCFrom()
}

// allowPlainRecords saves in the checkpoint that records may lack their CRC, before one does.
// Otherwise the next recovery would take them for damage.
func (s *Spool) allowPlainRecords() error {
	if !s.o.PlainRecords || s.checkpoints.file.Saved().CRCFrom == s.log.CRCFrom() {
		return nil
	}
	err := s.checkpoints.save()
	if !segment.NoSpace(err) {
		return err
	}
	s.o.Logger.Warn("cannot save checkpoint: disk full; record CRCs stay enabled", "err", err)
	s.log.KeepCRCs()
	return nil
}

// reopenTruncated returns s if its log ends at offset. Otherwise it closes s and opens the spool without the
// records at and after offset, committed or not, which it copies into the quarantine first. Queues, cursors and
// the key index end at the new end; deleted topics stay deleted. If offset is not a record boundary of the log,
// the error wraps ErrNoBoundary and nothing is removed.
//
// After a power cut, the next Open finds either the whole log or the truncated one. Once it has found
// the truncated one, the removed records never return.
func (s *Spool) reopenTruncated(o Options, offset int64) (_ *Spool, err error) {
	if offset == s.log.End() {
		return s, nil
	}
	if err = s.log.Flush(context.Background()); err == nil {
		err = s.checkpoints.save()
	}
	if err == nil {
		err = s.log.BeginTruncation(offset)
	}
	if err = errors.Join(err, s.Close()); err != nil {
		return nil, fmt.Errorf("cannot truncate spool %s at %d: %w", o.Dir, offset, err)
	}
	return Open(o)
}

// completeTruncation cuts the index, which otherwise recovers in the background, and saves the
// checkpoint that ends the truncation.
func (s *Spool) completeTruncation() error {
	if err := s.index.Recover(); err != nil {
		return err
	}
	if mark := s.index.Sync().Mark; mark.Indexed > s.log.End() {
		return errors.New("cannot complete the truncation: the key index cannot be synced")
	}
	// Once the intent is void, a higher flushed offset would make the truncation look like damage.
	if err := s.checkpoints.file.SyncFlushed(s.log.Flushed()); err != nil {
		return err
	}
	if err := s.checkpoints.save(); err != nil {
		return err
	}
	return s.dir.Claim(s.lastRun)
}
