package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// A Walk says what to look at in the log and whom to tell.
type Walk struct {
	// From is the log offset of the record to begin with; 0: the first one.
	From int64
	// Record is called with every record, holes excepted, until it returns
	// false. The view is valid during the call only.
	Record func(v *message.View) bool
	// Damage is called with every range that is passed; nil ignores them.
	Damage func(d Damage)
	// Hole is called with every range where recovery put zeros in the place of
	// damage; nil ignores them.
	Hole func(from, to int64)
	// Quick leaves the checksums of durable records out where the lengths add up.
	Quick bool
	// Progress is called now and then with how much of the log's files is done.
	Progress func(done, total int64)
}

// Damage is a range of the log that holds no good record and ought to.
type Damage struct {
	From, To int64
	Cause    error
}

// An End is where a walk ended.
type End struct {
	Offset int64 // of the byte behind the last record
	// Torn tells that writes which nobody was told are stored are behind it: the
	// next start cuts them off.
	Torn bool
}

// errStopped ends a walk whose Record has returned false.
var errStopped = errors.New("the walk was stopped")

// Walk goes over the held records and then the log. It finds the records, the damage and the end with the
// code of recovery. The error is the context's, or that of reading a file.
func (s *Store) Walk(ctx context.Context, what Walk) (End, error) {
	last, err := s.lastRun()
	if err != nil {
		return End{}, err
	}
	log, err := s.newWalker(last)
	if err != nil {
		return End{}, err
	}
	log.Quick = what.Quick
	w := &visitor{ctx: ctx, what: what, begin: s.Begin(), flushed: log.Flushed()}
	commitlog.EachMissing(s.saved.Extent, s.Begin(), s.held.listed, func(from, to int64, cause string) {
		if !last.Foreign && to > what.From { // RocketMQ's broker deletes files without updating the list
			_ = w.Damage(from, to, errors.New(cause)) // the walk notices that ctx has ended
		}
	})
	if stoppedAt, err := s.walkHeld(w); stoppedAt >= 0 || err != nil {
		return End{Offset: max(stoppedAt, 0)}, err
	}
	end, err := log.Walk(max(what.From, s.Begin()), w)
	switch {
	case errors.Is(err, errStopped):
		return End{end.Offset, end.Torn}, nil
	case err != nil:
		return End{end.Offset, end.Torn}, cmp.Or(ctx.Err(), err)
	case end.Lost:
		err = w.Damage(end.Offset, log.Flushed(), fmt.Errorf("the end of the log is lost: %w", end.Cause))
	case end.Torn && s.check.lost():
		err = w.Damage(end.Offset, end.Offset+1, fmt.Errorf("the later records are cut off, and no checkpoint says whether they were acknowledged: %w", end.Cause))
	}
	for _, stray := range s.strays {
		err = w.Damage(stray.From, stray.To, stray.Cause)
	}
	return End{end.Offset, end.Torn}, err
}

func (s *Store) newWalker(last storedir.LastRun) (*commitlog.Walker, error) {
	stored, err := s.queuedEnd()
	if err != nil && !s.check.lost() { // otherwise a start rebuilds the queues
		return nil, err
	}
	files := commitlog.Files{
		SegmentBytes: s.size,
		Map:          s.withSegment,
		Open:         func(base int64) (segment.File, error) { return segment.OpenReadOnly(s.segments[s.find(base)].path) },
	}
	for _, f := range s.segments {
		files.Bases = append(files.Bases, f.base)
	}
	return commitlog.NewWalker(files, s.saved, last, stored)
}

// withSegment calls f with the content of the log file at base. A device fault in f becomes an error.
func (s *Store) withSegment(base int64, f func(data []byte) error) (err error) {
	file := s.segments[s.find(base)]
	data, err := s.acquire(file)
	if err != nil {
		return err
	}
	defer s.release(file)
	defer segment.PanicOnFault()()
	defer segment.CatchFault(&err)
	return f(data[:min(file.size, s.segEnd(file)-base)])
}

// A visitor is the commitlog.WalkVisitor that calls the functions of a Walk.
type visitor struct {
	ctx            context.Context
	what           Walk
	begin, flushed int64
	shown          int64 // position at the last progress
}

// progressStep is how much of the log lies between two calls of Progress.
const progressStep = 8 << 20

func (w *visitor) Record(v *message.View) error {
	at := v.PhysicalOffset()
	if w.what.Progress != nil && at-w.shown >= progressStep {
		w.shown = at
		// The last file is mostly empty: what was durable tells where the log ends, about.
		w.what.Progress(at-w.begin, max(w.flushed, at)-w.begin)
	}
	switch hole := record.IsHole(v); {
	case hole && w.what.Hole != nil:
		w.what.Hole(at, at+int64(v.Size()))
	case !hole && !w.what.Record(v):
		return errStopped
	}
	return nil
}

func (w *visitor) Blank(int64) error { return w.ctx.Err() }

func (w *visitor) Damage(from, to int64, cause error) error {
	if w.what.Damage != nil {
		w.what.Damage(Damage{from, to, cause})
	}
	return w.ctx.Err()
}

// queuedEnd returns the end of the last record that has a queue entry, or 0 if the checkpoint says what was durable.
// A start does not walk the older part of Apache's store, so damage there must not end a walk either.
func (s *Store) queuedEnd() (int64, error) {
	if s.check.Whole || s.check.Durable > 0 {
		return 0, nil
	}
	queues, err := s.Queues()
	if err != nil {
		return 0, err
	}
	mark := int64(0)
	for _, q := range queues {
		for offset := q.max - 1; offset >= q.min; offset-- {
			u, err := q.unit(offset)
			if err != nil {
				return 0, err
			}
			if !u.Gap() {
				mark = max(mark, u.LogOffset+int64(u.Size))
				break
			}
		}
	}
	return mark, nil
}

// ErrNoRecord tells that no record begins at an offset.
var ErrNoRecord = errors.New("no record begins there")

// withRecord calls f with the record at a log offset, a hole included, no CRC
// compared.
func (s *Store) withRecord(offset int64, f func(v *message.View)) error {
	i := s.find(offset)
	if i < 0 {
		return s.withHeldRecord(offset, f)
	}
	if offset >= s.segments[i].end() {
		return fmt.Errorf("log offset %d: %w", offset, ErrNoRecord)
	}
	data, err := s.acquire(s.segments[i])
	if err != nil {
		return err
	}
	defer s.release(s.segments[i])
	defer segment.PanicOnFault()()
	var v message.View
	if !commitlog.ViewAt(data[offset-s.segments[i].base:], offset, &v) {
		return fmt.Errorf("log offset %d: %w", offset, ErrNoRecord)
	}
	f(&v)
	return nil
}

// Record returns a copy of the record at a log offset, its checksums compared.
func (s *Store) Record(offset int64) (rec message.View, err error) {
	var failed error
	err = s.withRecord(offset, func(v *message.View) {
		defer segment.CatchFault(&failed)
		if record.IsHole(v) {
			failed = ErrNoRecord
			return
		}
		rec, failed = message.ViewOf(slices.Clone(v.Bytes()))
		if failed == nil {
			failed = rec.Verify()
		}
	})
	if failed != nil {
		err = fmt.Errorf("log offset %d: %w", offset, failed)
	}
	return rec, err
}
