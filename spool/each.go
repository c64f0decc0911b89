package spool

import (
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// ErrNoBoundary tells that no record of the log begins at an offset, or that the log ends
// before it.
var ErrNoBoundary = errors.New("no record begins there")

// Dispatched is the log offset before which every record is in its queue.
func (s *Spool) Dispatched() int64 { return s.dispatch.pos.Load() }

// Extent is the part of the log that is kept, [begin, end) in log offsets, and how many bytes
// of it there may be, 0 for no bound. Cursors may hold older records.
func (s *Spool) Extent() (begin, end, limit int64) {
	return s.seq.Base(), s.written.Load(), s.o.MaxBytes
}

// SegmentBytes is the size of one file of the log, which bounds what is stored together.
func (s *Spool) SegmentBytes() int64 { return s.o.SegmentBytes }

// EachRecord calls f with the readable records of the log from log offset from on, one after
// the other, until f returns false. Those in no queue are among them, damaged ones are not.
// A record is valid during its call only. The offset is one where a record began, or from
// before the log's beginning, which then takes its place.
func (s *Spool) EachRecord(from int64, f func(v *message.View) bool) error {
	if base := s.seq.Base(); from <= base {
		from = base
	} else if !s.isBoundary(from) {
		return fmt.Errorf("read the log from %d: %w", from, ErrNoBoundary)
	}
	for from < s.readable() {
		seg := s.seq.Find(from)
		if seg == nil {
			return fmt.Errorf("read the log: no segment at %d", from)
		}
		more, err := s.eachOf(seg, from, f)
		if err != nil || !more {
			return err
		}
		from = seg.End()
	}
	return nil
}

func (s *Spool) isBoundary(offset int64) bool {
	seg := s.seq.Find(offset)
	if end := s.readable(); offset >= end || seg == nil || seg.Acquire() != nil {
		return offset == end
	}
	defer seg.Release()
	defer segment.PanicOnFault()()
	_, ok := visit(seg.Data()[offset-seg.Base():], offset, seg.End(), func(*message.View) bool { return true })
	return ok
}

// eachOf calls f with the records of one segment.
func (s *Spool) eachOf(seg *segment.Segment, from int64, f func(v *message.View) bool) (more bool, err error) {
	if err := seg.Acquire(); err != nil {
		return false, err
	}
	defer seg.Release()
	defer segment.PanicOnFault()()
	more = true
	for more && from < min(s.readable(), seg.End()) {
		rest := seg.Data()[from-seg.Base():]
		size, ok := visit(rest, from, seg.End(), func(v *message.View) bool {
			more = record.IsHole(v) || f(v)
			return more
		})
		if !ok {
			size = int64(len(rest))
			if at, found := record.Find(rest, from, s.sealed()); found {
				size = at - from
			}
		}
		from += size
	}
	return more, nil
}

// visit calls f with the record at log offset pos, which data begins with, and returns its
// length. That of a blank one reaches to the segment's end; ok is false where neither is.
func visit(data []byte, pos, end int64, f func(v *message.View) bool) (size int64, ok bool) {
	var fault error
	defer func() { ok = ok && fault == nil }()
	defer segment.CatchFault(&fault)
	v, err := message.ViewOf(data)
	if err == nil && v.PhysicalOffset() == pos {
		size = int64(v.Size())
		f(&v)
		return size, true
	}
	blank, magic, _ := message.Head(data)
	return int64(blank), magic == message.MagicBlank && int64(blank) == end-pos
}
