package commitlog

import (
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// ReadRaw appends raw data from offset on to dst, and returns the offset after it. It reads up to End,
// committed or not, and stays inside one segment. It returns at most maxBytes unless the first
// record is larger. Damage is returned as hole records, so that a follower can get past it.
// While a peer may supply the records instead, it waits, and may return nothing.
func (r *Reader) ReadRaw(dst []byte, offset int64, maxBytes int) (data []byte, next int64, err error) {
	seg, end := r.log.segments.Find(offset), r.log.End()
	switch {
	case offset == end:
		return dst, offset, nil
	case offset < r.log.Base():
		return dst, offset, fmt.Errorf("cannot read the log at %d, it starts at %d: %w", offset, r.log.Base(), segment.ErrRetired)
	case offset > end || seg == nil:
		return dst, offset, fmt.Errorf("cannot read the log at %d, it ends at %d: %w", offset, end, ErrNoBoundary)
	}
	r.log.Repairs.waitAt(offset, maxRawWait)
	if end = min(end, r.log.Repairs.Limit(offset)); end == offset {
		return dst, offset, nil
	}
	if offset < r.CachedFrom() {
		r.Prefetch(offset, offset+min(int64(maxBytes), maxRawWrite))
	}
	if data, next = r.copyIntact(dst, seg, offset, min(end, seg.End()), maxBytes); next > offset {
		return data, next, nil
	}
	raw := rawReader{log: r.log, segment: seg, data: dst, start: offset, next: offset, maxBytes: int64(maxBytes)}
	scanned, err := r.Scan(offset, end, Visitor{Record: raw.record, Damage: raw.damage})
	if err == nil && raw.err == nil && raw.next < scanned && scanned == seg.End() {
		raw.data, raw.next = message.BlankRecord(raw.data, int32(scanned-raw.next)), scanned
	}
	if err = errors.Join(err, raw.err); err != nil && raw.next == offset && !errors.Is(err, ErrRepairing) {
		return dst, offset, fmt.Errorf("cannot read the log at %d: %w", offset, err)
	}
	return raw.data, raw.next, nil
}

// copyIntact is ReadRaw for the intact records at the start of [from, to), with one copy and one
// checksum for each. It leaves damage and device faults to a rawReader.
func (r *Reader) copyIntact(dst []byte, seg *segment.Segment, from, to int64, maxBytes int) (data []byte, next int64) {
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
	at, crcs := len(dst), r.log.crcSpan()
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
	case d.Fault != nil && !r.log.Reader.FaultIsPermanent(d.From):
		return d.Fault
	case d.Fault == nil && d.From == r.start && r.log.Reader.insideRecord(r.segment, d.From):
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
	if r.log.Repairs.Limit(d.From) == d.From {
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
func (r *Reader) insideRecord(seg *segment.Segment, offset int64) bool {
	damaged := false
	next, err := r.Scan(seg.Base(), r.log.End(), Visitor{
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
