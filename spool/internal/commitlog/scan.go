package commitlog

import (
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// Damage is a range without a usable record. Its Fault is set if the device could not read it.
type Damage = held.Damage

// A Visitor receives what Scan finds.
type Visitor struct {
	// Verify makes Scan check CRCs. Without it, only records with a broken structure count as damage.
	Verify bool
	// Record gets each record, including holes. v is valid only during the call. If it returns false,
	// the scan stops before that record.
	Record func(v *message.View) bool
	// Damage gets each range that is skipped, and may be nil. An error stops the scan before that range.
	Damage func(d Damage) error
}

// Scan visits the records in [from, to) of the segment that contains from, and returns the offset
// at which to continue. Both offsets must be record boundaries, and to must not be beyond End.
// The error wraps segment.ErrRetired if the segment has been deleted.
func (r *Reader) Scan(from, to int64, visit Visitor) (next int64, err error) {
	seg := r.log.segments.Find(from)
	if seg == nil {
		return from, fmt.Errorf("no segment at %d: %w", from, segment.ErrRetired)
	}
	to = min(to, seg.End())
	s := &scanner{visit: visit, base: seg.Base(), end: seg.End(), pos: from}
	err = withData(seg, func(data []byte) error {
		s.data = data[:to-s.base]
		for {
			fault := s.run()
			if s.stopped || s.pos >= to || fault != nil && s.inRecord && visit.Verify {
				return fault
			}
			d := Damage{From: s.pos, To: to, Fault: fault}
			if at, ok := record.Find(s.data[s.pos-s.base:], s.pos, r.log.crcSpan()); ok {
				d.To = at
			}
			if visit.Damage != nil {
				if err := visit.Damage(d); err != nil {
					return err
				}
			}
			s.pos = d.To
		}
	})
	return s.pos, err
}

type scanner struct {
	visit     Visitor
	data      []byte
	base, end int64 // of the segment
	pos       int64
	view      message.View
	inRecord  bool // Visitor.Record is running
	stopped   bool // it returned false
}

// run visits records up to the end of the data, damage or a device fault.
func (s *scanner) run() (fault error) {
	defer segment.CatchFault(&fault)
	for s.inRecord = false; s.pos-s.base < int64(len(s.data)); s.pos += int64(s.view.Size()) {
		rest := s.data[s.pos-s.base:]
		if !viewAt(rest, s.pos, &s.view) || s.visit.Verify && !s.view.Intact() {
			if isBlank(rest, s.end-s.pos) {
				s.pos = s.end
			}
			return nil
		}
		s.inRecord = true
		if s.stopped = !s.visit.Record(&s.view); s.stopped {
			return nil
		}
		s.inRecord = false
	}
	return nil
}

// An Inspection is the result of Inspect.
type Inspection struct {
	// IntactTo is the end of the leading intact messages, and Next the offset at which to continue.
	IntactTo, Next int64
	// Damaged says that damage or a hole lies between the two. Otherwise it is a blank record or nothing.
	Damaged bool
	// Fault is set if the device could not read the damaged range.
	Fault error
}

var errInspected = errors.New("the inspection has found damage")

// Inspect verifies about maxBytes of the records in [from, to) of one segment, and stops after the first damage.
func (r *Reader) Inspect(from, to, maxBytes int64) (found Inspection, err error) {
	found.IntactTo = from
	stopped, err := r.Scan(from, to, Visitor{
		Record: func(v *message.View) bool {
			at := found.IntactTo
			if at-from >= maxBytes {
				return false
			}
			if _, good := record.Good(v.Bytes(), at, r.log.crcSpan()); !good || record.IsHole(v) {
				found.Damaged, found.Next = true, at+int64(v.Size())
				return false
			}
			found.IntactTo += int64(v.Size())
			return true
		},
		Damage: func(d Damage) error {
			found.Damaged, found.Next, found.Fault = true, d.To, d.Fault
			return errInspected
		},
	})
	if found.Damaged {
		return found, nil
	}
	found.Next = stopped
	return found, err
}

// EachRecord calls f with the committed records from offset from on, until f returns false. It skips
// damage and holes. An offset before Base stands for Base.
func (r *Reader) EachRecord(from int64, f func(v *message.View) bool) error {
	if base := r.log.Base(); from <= base {
		from = base
	} else if from > r.log.Committed() || !r.IsBoundary(from) {
		return fmt.Errorf("read the log from %d: %w", from, ErrNoBoundary)
	}
	more := true
	visit := Visitor{Record: func(v *message.View) bool {
		more = record.IsHole(v) || f(v)
		return more
	}}
	for more && from < r.log.Committed() {
		var err error
		if from, err = r.Scan(from, r.log.Committed(), visit); err != nil {
			return fmt.Errorf("read the log: %w", err)
		}
	}
	return nil
}

// IsBoundary reports whether a record or a blank record begins at offset, or the log ends there.
func (r *Reader) IsBoundary(offset int64) (ok bool) {
	seg := r.log.segments.Find(offset)
	if end := r.log.End(); offset >= end || seg == nil {
		return offset == end
	}
	err := withData(seg, func(data []byte) error {
		ok = record.At(data[offset-seg.Base():], offset, seg.End())
		return nil
	})
	return ok && err == nil
}

// withData calls f with the mapped bytes of a segment. A device fault in f becomes an error that wraps segment.ErrFault.
func withData(seg *segment.Segment, f func(data []byte) error) (err error) {
	if err := seg.Acquire(); err != nil {
		return err
	}
	defer seg.Release()
	defer segment.PanicOnFault()()
	defer segment.CatchFault(&err)
	return f(seg.Data())
}

// viewAt sets v to the record at the start of data, and reports whether there is one that belongs at offset. It may fault.
func viewAt(data []byte, offset int64, v *message.View) bool {
	return v.Reset(data) == nil && v.PhysicalOffset() == offset
}

// ViewAt is viewAt, and returns false after a device fault.
func ViewAt(data []byte, offset int64, v *message.View) bool {
	var fault error
	defer segment.CatchFault(&fault)
	return viewAt(data, offset, v)
}

// isBlank reports whether data starts with a blank record of the given size.
func isBlank(data []byte, size int64) bool {
	stated, magic := record.Head(data)
	return magic == message.MagicBlank && int64(stated) == size
}

// withFirstRecord calls f with the first record of a segment, unverified. ok is false if there is
// none or the device cannot read it.
func withFirstRecord(seg *segment.Segment, f func(v *message.View)) (ok bool, err error) {
	err = withData(seg, func(data []byte) error {
		var v message.View
		if viewAt(data, seg.Base(), &v) {
			f(&v)
			ok = true
		}
		return nil
	})
	if errors.Is(err, segment.ErrFault) {
		err = nil
	}
	return ok, err
}

// FirstStoreTime returns the store time of a segment's first record in ms, or 0.
func FirstStoreTime(seg *segment.Segment) (ms int64) {
	_, _ = withFirstRecord(seg, func(v *message.View) { ms = v.StoreTimestamp() })
	return ms
}

// tailWindow is the number of bytes at a segment's end that LastStoreTime searches first.
const tailWindow = 64 << 10

// LastStoreTime returns the store time in ms of the last intact record of a full segment, or 0.
// It searches from the end, so it reads little of the segment.
func (r *Reader) LastStoreTime(seg *segment.Segment) (ms int64, err error) {
	err = withData(seg, func(data []byte) error {
		if seg.Bytes() < int64(len(data)) {
			data = data[:recordsEnd(seg, seg.Base(), seg.End())-seg.Base()]
		}
		for from, window := len(data), tailWindow; ms == 0 && from > 0; window *= 2 {
			from = max(len(data)-window, 0)
			record.EachClaim(data[from:], seg.Base()+int64(from), func(at int64, rest []byte) bool {
				if v, ok := record.Good(rest, at, r.log.crcSpan()); ok && !record.IsHole(&v) {
					ms = v.StoreTimestamp()
				}
				return true
			})
		}
		return nil
	})
	return max(ms, FirstStoreTime(seg)), err // EachClaim skips the first record
}
