package offline

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/held"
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
	// Quick leaves the checksums out where the lengths add up.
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

// Causes of damage that is not in one record.
var (
	errZeros   = errors.New("zeros where a record was")
	errMissing = errors.New("the log file is missing")
	errShort   = errors.New("the log file is cut short")
	errPlace   = errors.New("a record of another place in the log")
	errNoCRC   = errors.New("the record CRC is gone")
)

// A walker is one walk under way.
type walker struct {
	Walk
	s      *Store
	pos    int64
	mark   int64 // everything before was durable once
	sealed record.Span
	ended  bool
	torn   bool
	shown  int64 // position at the last progress
}

// Walk goes over the held records and then the log. It passes damage where
// good records follow, as recovery does. The error is the context's, or that of
// reading a file.
func (s *Store) Walk(ctx context.Context, what Walk) (End, error) {
	w := &walker{Walk: what, s: s, pos: max(what.From, s.Begin())}
	var err error
	if w.sealed, err = s.sealed(); err != nil {
		return End{}, err
	}
	if w.mark, err = s.durable(); err != nil {
		return End{}, err
	}
	for i, _ := held.Search(s.held.names, w.From); i < len(s.held.names) && !w.ended && err == nil; i++ {
		if err = ctx.Err(); err == nil {
			err = w.heldFile(i)
		}
	}
	for !w.ended && err == nil {
		if err = ctx.Err(); err == nil {
			err = w.segment()
		}
	}
	return End{w.pos, w.torn}, err
}

// segment walks on in the file that holds w.pos.
func (w *walker) segment() (err error) {
	i := w.s.find(w.pos)
	if i < 0 || i == len(w.s.segments)-1 && w.pos >= w.s.segEnd(w.s.segments[i]) {
		w.ended = true
		return nil
	}
	f := w.s.segments[i]
	if w.pos >= w.s.segEnd(f) {
		return w.afterDamage(nil, errMissing)
	}
	data, err := w.s.acquire(f)
	if err != nil {
		return err
	}
	defer w.s.release(f)
	defer segment.PanicOnFault()()
	end := w.s.segEnd(f)
	for !w.ended && w.pos >= f.base && w.pos < end && err == nil {
		if w.pos >= f.end() {
			return w.afterDamage(nil, errShort)
		}
		err = w.step(data[w.pos-f.base:min(f.size, end-f.base)], end)
	}
	return err
}

// step passes the record, the blank one or the damage that rest begins with.
func (w *walker) step(rest []byte, end int64) error {
	w.progress()
	v, ok := w.good(rest)
	if ok {
		next := w.pos + int64(v.Size())
		if record.IsHole(&v) {
			if w.Hole != nil {
				w.Hole(w.pos, next)
			}
		} else if !w.Record(&v) {
			w.ended = true
			return nil
		}
		w.pos = next
		return nil
	}
	size, magic := record.Head(rest)
	if magic == message.MagicBlank && int64(size) == end-w.pos {
		w.pos = end
		return nil
	}
	return w.afterDamage(rest, w.cause(rest))
}

func (w *walker) good(rest []byte) (v message.View, ok bool) {
	if !w.Quick {
		v, ok = record.Good(rest, w.pos, w.sealed)
		if !ok && !w.s.check.Whole {
			v, ok = record.Unsealed(rest, w.pos)
		}
		return v, ok
	}
	var err error
	defer segment.CatchFault(&err)
	v, err = message.ViewOf(rest)
	return v, err == nil && v.PhysicalOffset() == w.pos
}

// afterDamage decides what bytes mean that are no good record, by the rules of
// recovery: the end of the log, writes that a crash tore, or damage to what was
// stored.
func (w *walker) afterDamage(rest []byte, cause error) error {
	zero := cause == errZeros
	if zero && w.s.check.Whole && w.pos == w.s.check.Dispatched && w.pos >= w.mark && !w.s.Crashed() {
		w.ended = true
		return nil
	}
	next, found, err := w.next(rest)
	switch {
	case err != nil:
		return err
	case found && w.pos < w.mark:
		w.damage(next, cause)
		w.pos = next
		return nil
	case w.pos < w.mark && len(w.s.segments) > 0:
		last := w.s.segments[len(w.s.segments)-1]
		w.damage(max(min(w.mark, w.s.segEnd(last)), w.pos+1), fmt.Errorf("the end of the log is lost: %w", cause))
	default:
		w.torn = found
	}
	w.ended = true
	return nil
}

func (w *walker) damage(to int64, cause error) {
	if w.Damage != nil {
		w.Damage(Damage{w.pos, to, cause})
	}
}

// next searches for the first good record behind w.pos, which rest begins at,
// there and in all later files.
func (w *walker) next(rest []byte) (at int64, ok bool, err error) {
	if len(rest) > 0 {
		rest = w.s.segments[w.s.find(w.pos)].allocated(rest, w.pos)
	}
	if at, ok := record.Find(rest, w.pos, w.sealed); ok {
		return at, true, nil
	}
	for _, f := range w.s.segments {
		if f.base <= w.pos {
			continue
		}
		if at, ok, err := w.s.firstGood(f, w.sealed); ok || err != nil {
			return at, ok, err
		}
	}
	return 0, false, nil
}

func (s *Store) firstGood(f *file, sealed record.Span) (at int64, ok bool, err error) {
	data, err := s.acquire(f)
	if err != nil {
		return 0, false, err
	}
	defer s.release(f)
	defer segment.PanicOnFault()()
	data = f.allocated(data, f.base)
	if _, ok := record.Good(data, f.base, sealed); ok {
		return f.base, true, nil
	}
	at, ok = record.Find(data, f.base, sealed)
	return at, ok, nil
}

// allocated returns data, which starts at a log offset in f, without the sparse end of the file.
// On tmpfs, reading that end through the mapping would allocate it and could fill the file system.
func (f *file) allocated(data []byte, offset int64) []byte {
	opened, err := segment.OpenReadOnly(f.path)
	if err != nil {
		return data
	}
	defer opened.Close()
	from := offset - f.base
	return data[:storedir.StorageEnd(opened, from, from+int64(len(data)))-from]
}

// cause tells what is wrong with the bytes at w.pos.
func (w *walker) cause(rest []byte) (err error) {
	defer segment.CatchFault(&err)
	v, err := message.ViewOf(rest)
	switch {
	case err != nil && allZero(rest[:min(len(rest), message.BlankLen)]):
		return errZeros
	case err != nil:
		return err
	case v.PhysicalOffset() != w.pos:
		return errPlace
	}
	if err := v.Verify(); err != nil {
		return err
	}
	return errNoCRC
}

func allZero(b []byte) bool { return !slices.ContainsFunc(b, func(c byte) bool { return c != 0 }) }

// progressStep is how much of the log lies between two calls of Progress.
const progressStep = 8 << 20

func (w *walker) progress() {
	if w.Progress != nil && w.pos-w.shown >= progressStep {
		w.shown = w.pos
		// The last file is mostly empty: what was durable tells where the log ends, about.
		w.Progress(w.pos-w.s.Begin(), max(w.mark, w.pos)-w.s.Begin())
	}
}

// durable is the log offset before which everything was on disk once. Where the
// checkpoint does not say it, what has a unit was in the log.
func (s *Store) durable() (int64, error) {
	if s.check.Whole || s.check.Durable > 0 {
		return max(s.check.Durable, s.check.Dispatched), nil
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

// sealed is where records must carry a record CRC: RocketMQ's broker writes
// none, so not in what it wrote before us or, in a store that it stopped, after
// our last checkpoint.
func (s *Store) sealed() (record.Span, error) {
	span := record.Span{To: math.MaxInt64}
	foreign, err := s.foreign()
	if err != nil {
		return span, err
	}
	if s.check.Whole {
		span.From = s.check.Plain
		if !s.Crashed() || foreign {
			span.To = s.check.Dispatched
		}
		return span, nil
	}
	if foreign {
		return record.Span{}, nil
	}
	for _, f := range slices.Backward(s.segments) {
		plain, err := s.beginsPlain(f)
		if plain || err != nil {
			return record.Span{From: s.segEnd(f), To: math.MaxInt64}, err
		}
	}
	return span, nil
}

func (s *Store) beginsPlain(f *file) (plain bool, err error) {
	data, err := s.acquire(f)
	if err != nil {
		return false, err
	}
	defer s.release(f)
	defer segment.PanicOnFault()()
	v, ok := view(data, f.base)
	return ok && !v.HasCRC() && !record.IsHole(&v), nil
}

// view is the record at a log offset that data begins with, no CRC compared.
func view(data []byte, offset int64) (v message.View, ok bool) {
	var err error
	defer segment.CatchFault(&err)
	v, err = message.ViewOf(data)
	return v, err == nil && v.PhysicalOffset() == offset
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
	v, ok := view(data[offset-s.segments[i].base:], offset)
	if !ok {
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
