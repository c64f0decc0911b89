package commitlog

import (
	"errors"
	"fmt"
	"math"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// Raw data is a sequence of whole records exactly as stored. A blank record is reduced to its
// header, without the old bytes that follow it in the file, and is the last record of its data.

// ErrBadRaw means that raw data does not continue the log. Nothing of it was appended.
var ErrBadRaw = errors.New("raw data does not continue the log")

// maxRawWrite is the size above which raw data is split into several writes; see maxTornBytes.
const maxRawWrite = 4 << 20

// ReadRaw appends raw data from offset on to dst, and returns the offset after it. It reads up to End,
// committed or not, and stays inside one segment. It returns at most maxBytes unless the first
// record is larger. Damage is returned as hole records, so that a follower can get past it.
// While a peer may supply the records instead, it waits, and may return nothing.
func (l *Log) ReadRaw(dst []byte, offset int64, maxBytes int) (data []byte, next int64, err error) {
	seg, end := l.segments.Find(offset), l.End()
	switch {
	case offset == end:
		return dst, offset, nil
	case offset < l.Base():
		return dst, offset, fmt.Errorf("cannot read the log at %d, it starts at %d: %w", offset, l.Base(), segment.ErrRetired)
	case offset > end || seg == nil:
		return dst, offset, fmt.Errorf("cannot read the log at %d, it ends at %d: %w", offset, end, ErrNoBoundary)
	}
	l.waitAt(offset, maxRawWait)
	if end = min(end, l.RepairLimit(offset)); end == offset {
		return dst, offset, nil
	}
	if offset < l.CachedFrom() {
		l.Prefetch(offset, offset+min(int64(maxBytes), maxRawWrite))
	}
	if data, next = l.copyIntact(dst, seg, offset, min(end, seg.End()), maxBytes); next > offset {
		return data, next, nil
	}
	r := rawReader{log: l, segment: seg, data: dst, start: offset, next: offset, maxBytes: int64(maxBytes)}
	scanned, err := l.Scan(offset, end, Visitor{Record: r.record, Damage: r.damage})
	if err == nil && r.err == nil && r.next < scanned && scanned == seg.End() {
		r.data, r.next = message.BlankRecord(r.data, int32(scanned-r.next)), scanned
	}
	if err = errors.Join(err, r.err); err != nil && r.next == offset && !errors.Is(err, ErrRepairing) {
		return dst, offset, fmt.Errorf("cannot read the log at %d: %w", offset, err)
	}
	return r.data, r.next, nil
}

// copyIntact is ReadRaw for the intact records at the start of [from, to), with one copy and one
// checksum for each. It leaves damage and device faults to a rawReader.
func (l *Log) copyIntact(dst []byte, seg *segment.Segment, from, to int64, maxBytes int) (data []byte, next int64) {
	blank := false // a blank record follows the copied bytes
	err := withData(seg, func(mapped []byte) error {
		rest, n := mapped[from-seg.Base():to-seg.Base()], 0
		for n < len(rest) {
			size, magic, _ := message.Head(rest[n:])
			if blank = magic == message.MagicBlank && int64(size) == seg.End()-from-int64(n); blank {
				break
			}
			if size <= 0 || int(size) > len(rest)-n || n > 0 && int(size) > maxBytes-n {
				break
			}
			n += int(size)
		}
		if n > maxBytes && !record.At(rest, from, seg.End()) { // a damaged size must not cause a huge copy
			n = 0
		}
		data = append(dst, rest[:n]...)
		return nil
	})
	if err != nil {
		return dst, from
	}
	var v message.View
	at, crcs := len(dst), l.crcSpan()
	for next = from; at < len(data) && record.Intact(data[at:], next, crcs, &v); {
		at, next = at+v.Size(), next+int64(v.Size())
	}
	if blank && at == len(data) && next > from {
		return message.BlankRecord(data, int32(seg.End()-next)), seg.End()
	}
	return data[:at], next
}

// A rawReader reads record by record, and tells damage from device faults and wrong offsets.
type rawReader struct {
	log         *Log
	segment     *segment.Segment
	data        []byte
	start, next int64
	maxBytes    int64
	err         error
}

var errRawEnds = errors.New("raw data ends before a hole")

func (r *rawReader) record(v *message.View) bool {
	end := r.next + int64(v.Size())
	if r.next > r.start && end-r.start > r.maxBytes {
		return false
	}
	// The copy is verified, so that a device fault is told apart from damage.
	data := append(r.data, v.Bytes()...)
	if _, ok := record.Good(data[len(r.data):], r.next, r.log.crcSpan()); !ok {
		r.err = r.replace(Damage{From: r.next, To: end})
		return false
	}
	r.data, r.next = data, end
	return true
}

func (r *rawReader) damage(d Damage) error {
	switch {
	case d.Fault != nil && !r.log.FaultIsPermanent(d.From):
		return d.Fault
	case d.Fault == nil && d.From == r.start && r.log.insideRecord(r.segment, d.From):
		return ErrNoBoundary
	}
	return r.replace(d)
}

// replace ends the data with a hole for the start of d. The hole comes alone, so that maxBytes holds.
func (r *rawReader) replace(d Damage) error {
	if r.next > r.start {
		return errRawEnds
	}
	if r.log.dir.HasPeers {
		r.log.dir.RecordDamage(storedir.Repair{From: d.From, To: d.To, Cause: CauseRot})
	}
	if r.log.RepairLimit(d.From) == d.From {
		return ErrRepairing
	}
	data, next, err := appendHole(r.data, d.From, d.To, r.segment.End(), FirstStoreTime(r.segment))
	if err != nil {
		return err
	}
	r.log.logger.Error("log damaged; a raw read returns a hole in its place", "offset", d.From, "bytes", next-d.From)
	r.data, r.next = data, next
	return errRawEnds
}

// insideRecord reports whether offset is strictly inside a record or a blank record. It tells a wrong
// offset from damage at a record's start, and scans the segment from its beginning to do so.
func (l *Log) insideRecord(seg *segment.Segment, offset int64) bool {
	damaged := false
	next, err := l.Scan(seg.Base(), l.End(), Visitor{
		Record: func(v *message.View) bool { return v.PhysicalOffset() < offset },
		Damage: func(d Damage) error {
			if damaged = d.From <= offset && offset < d.To; d.To > offset {
				return errRawEnds
			}
			return nil
		},
	})
	return !damaged && (next != offset || err != nil)
}

// AppendRaw writes raw data, which must start at End, and returns the new End. It verifies all records
// first. After any error but ErrBadRaw, some leading records may have been appended.
func (l *Log) AppendRaw(offset int64, data []byte) (end int64, err error) {
	return l.appendRaw(offset, data, false)
}

// AppendToDamage is AppendRaw for data whose final blank record stands for lost records.
func (l *Log) AppendToDamage(offset int64, data []byte) (end int64, err error) {
	return l.appendRaw(offset, data, true)
}

// appendRaw lists each substitute for lost records before it writes it. Otherwise a peer, or the next start,
// could take it for the original. A start takes whatever is beyond the log's end off the list.
func (l *Log) appendRaw(offset int64, data []byte, toDamage bool) (end int64, err error) {
	if l.o.Role != Follower {
		return l.End(), errors.New("cannot append raw data: the spool is not a follower")
	}
	var few [2]rawRun
	runs, err := l.splitRaw(few[:0], offset, data)
	for i := 0; i < len(runs) && err == nil; i++ {
		run := &runs[i]
		substitutes := run.holes || toDamage && run.data == nil
		if substitutes {
			l.listSubstitutes(run)
		}
		if err = l.lockForAppend(); err == nil {
			err = l.appendRawLocked(run)
			l.unlockAfterAppend()
			l.notifyAppended()
		}
		if substitutes {
			l.dir.RemoveRepairs(l.End(), math.MaxInt64) // if the append has failed
			l.dir.RepairDue.Notify()
		}
	}
	return l.End(), err
}

// A rawRun is the part of raw data for one write, or a blank record.
type rawRun struct {
	offset              int64
	data                []byte // nil for a blank record
	firstTime, lastTime int64  // store times of its first and last message; 0 if it has only holes
	holes               bool
}

// splitRaw verifies raw data and appends its runs to runs.
func (l *Log) splitRaw(runs []rawRun, offset int64, data []byte) ([]rawRun, error) {
	var v message.View
	seg := l.segments.Last()
	if end := l.End(); offset != end || end < seg.Base() {
		return nil, fmt.Errorf("%w: it starts at %d, the log ends at %d", ErrBadRaw, offset, end)
	}
	for free := seg.End() - offset; len(data) > 0; {
		if len(data) == markerLen && isBlank(data, free) {
			return append(runs, rawRun{offset: offset}), nil
		}
		if !record.Intact(data, offset, l.crcSpan(), &v) {
			return nil, fmt.Errorf("%w: no intact record for offset %d (segments have %d bytes, record CRCs required: %t)",
				ErrBadRaw, offset, l.o.SegmentBytes, l.crcSpan().Has(offset))
		}
		size := v.Size()
		if free -= int64(size); free < markerLen {
			return nil, fmt.Errorf("%w: the record at %d does not fit into a segment of %d bytes", ErrBadRaw, offset, l.o.SegmentBytes)
		}
		if len(runs) == 0 || len(runs[len(runs)-1].data) >= maxRawWrite {
			runs = append(runs, rawRun{offset: offset, data: data[:0]})
		}
		run := &runs[len(runs)-1]
		run.data = run.data[:len(run.data)+size]
		if record.IsHole(&v) {
			run.holes = true
		} else if run.lastTime = v.StoreTimestamp(); run.firstTime == 0 {
			run.firstTime = run.lastTime
		}
		data, offset = data[size:], offset+int64(size)
	}
	return runs, nil
}

func (l *Log) appendRawLocked(run *rawRun) error {
	w := &l.writer
	if run.offset != w.end {
		return fmt.Errorf("cannot append raw data at %d: a concurrent append moved the log's end to %d", run.offset, w.end)
	}
	// The leader may have used its reserve for these records, and a follower must store all that it has.
	if err := l.admit(HalfLimit); err != nil {
		return err
	}
	if run.data == nil {
		// After a short segment of the leader, filled or reused blocks would count towards the follower's
		// limits. They are after the log's end, so a power cut may leave them or not.
		l.leaderEndsEarly.Store(w.segment.FreeRest(w.end + markerLen))
		return l.roll(HalfLimit, 0)
	}
	end := w.end + int64(len(run.data))
	if err := l.writeRaw(run.data); err != nil {
		return err
	}
	if run.firstTime != 0 {
		if run.firstTime < w.storeTime && w.end == w.segment.Base() {
			l.clockStepAt.Store(w.end)
		}
		w.storeTime = run.lastTime
	}
	l.setEnd(end)
	return nil
}

// maxCopiedRaw is the size of raw data above which a second write is cheaper than a copy.
const maxCopiedRaw = 32 << 10

// writeRaw is write for records that still need the end marker and the padding of writeRun. It copies only
// the last page of large data. A power cut leaves any sectors of the two writes, as it does of one.
func (l *Log) writeRaw(data []byte) error {
	w := &l.writer
	end := w.end + int64(len(data))
	var direct, written int
	var err error
	if len(data) > maxCopiedRaw {
		direct = len(data) - int(end%pageSize)
		written, err = w.segment.WriteAt(data[:direct], w.end)
	}
	if err == nil {
		w.rawBuf = append(append(w.rawBuf[:0], data[direct:]...), padding[:markerLen+toPageEnd(end+markerLen)]...)
		written, err = w.segment.WriteAt(w.rawBuf, w.end+int64(direct))
		written = direct + max(written, 0)
	}
	if err == nil {
		return nil
	}
	l.erase(written)
	return l.WriteError(err)
}
