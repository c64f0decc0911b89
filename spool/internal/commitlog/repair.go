package commitlog

import (
	"fmt"
	"path/filepath"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// Damage makes the log walkable between start and the next good record.
// It copies the damaged bytes into quarantine and then overwrites them.
//
//	damage inside a segment     | hole records, with zeros as body | good record
//	damage to a segment's end   | blank record | ...               ‖ next segment
func (w *recovery) Damage(start, next int64, _ error) error {
	l := w.log
	w.holes++
	for _, seg := range l.segments.Segments() {
		from, to := max(start, seg.Base()), min(next, seg.End())
		if from >= to {
			continue
		}
		file, err := w.quarantineDamage(seg, from, to)
		if err != nil && !segment.NoSpace(err) {
			return err
		}
		cause := l.loader.damaged[seg.Base()]
		if cause == "" && file == "" && err == nil {
			cause = "zeros where records were"
		} else if cause == "" {
			cause = "damaged bytes"
		}
		l.dir.RecordDamage(storedir.Repair{From: from, To: to, Cause: cause, File: file})
		if err != nil {
			continue // readers skip the damage until a start has space for the copy
		}
		l.dir.SaveLosses() // first, because a hole does not show what it replaced
		l.Reader.faults.markPermanent(from, to)
		if err := w.writeHoles(seg, from, to); err != nil {
			return fmt.Errorf("hole at %d: %w", from, err)
		}
	}
	return nil
}

// abandonSegment leaves damage at the log's end in place, because there is no space for a copy.
// It overwrites one record header with a blank record, so the log continues in the next segment.
func (w *recovery) abandonSegment(seg *segment.Segment) error {
	from := w.pos
	w.holes++
	w.log.logger.Error("the log's end is damaged; leaving it in place, because there is no space for a copy", "offset", from)
	w.log.dir.RecordDamage(storedir.Repair{From: from, To: seg.End(), Cause: "damaged, and left in the log for lack of room"})
	return w.writeHoles(seg, from, seg.End())
}

func (w *recovery) writeHoles(seg *segment.Segment, from, to int64) (err error) {
	if err := seg.Reopen(); err != nil {
		return err
	}
	var b []byte
	for at := from; at < to; {
		var next int64
		if b, next, err = appendHole(b[:0], at, to, seg.End(), w.storeTime); err != nil {
			return err
		}
		if _, err := seg.WriteAt(b, at); err != nil {
			return err
		}
		at = next
	}
	return seg.Sync()
}

// maxHoleBytes is the size of the largest hole record. Longer damage gets several.
const maxHoleBytes = 16 << 20

// appendHole appends the first record that replaces the damage [from, to), and returns the offset after it.
func appendHole(dst []byte, from, to, segmentEnd, storeTime int64) (_ []byte, next int64, err error) {
	m := message.Message{Topic: record.HoleTopic, SysFlag: message.TransactionRollback, PhysicalOffset: from, StoreTimestamp: storeTime}
	overhead, size := int64(message.RecordSize(&m, false)), to-from
	if to == segmentEnd || size < overhead {
		return message.BlankRecord(dst, int32(segmentEnd-from)), segmentEnd, nil
	}
	if size > maxHoleBytes {
		size = maxHoleBytes - overhead // leaves enough for another hole
	}
	m.Body = make([]byte, size-overhead)
	dst, err = message.AppendRecord(dst, &m, false)
	return dst, from + size, err
}

// quarantineDamage copies the log bytes [from, to) to a file named after them, and logs the damage.
// It returns the file's name, or "" if there were only zeros.
func (w *recovery) quarantineDamage(seg *segment.Segment, from, to int64) (file string, err error) {
	l := w.log
	l.damagedBytes.Add(to - from)
	file = filepath.Join(storedir.QuarantineDir, fmt.Sprintf("%s-%d", segment.FileName(from), to-from))
	created, err := l.copyOut(seg, from, to, file)
	if err != nil {
		return "", fmt.Errorf("quarantine: %w", err)
	}
	if !created {
		l.logger.Error("log damaged: zeros where records were", "offset", from, "bytes", to-from)
		return "", nil
	}
	l.logger.Error("log damaged, bytes moved to quarantine", "offset", from, "bytes", to-from, "file", l.dir.Path(file))
	return file, nil
}

// copyOut durably copies the log bytes [from, to) of a segment to a file in quarantine. Pages that
// the device cannot read become zeros.
func (l *Log) copyOut(seg *segment.Segment, from, to int64, file string) (created bool, err error) {
	out, buf := l.dir.NewCopy(file), make([]byte, pageSize)
	return out.Finish(withData(seg, func(data []byte) error {
		for at := from; at < to; {
			next := min(at-at%pageSize+pageSize, to)
			if err := out.Write(buf[:copyPage(buf, data[at-seg.Base():next-seg.Base()])], at-from); err != nil {
				return err
			}
			at = next
		}
		return nil
	}))
}

// copyPage copies at most one page, or nothing if the device cannot read it.
func copyPage(dst, src []byte) (n int) {
	var fault error
	defer segment.CatchFault(&fault)
	return copy(dst, src)
}

// quarantineTail copies what is about to be cut at w.pos: everything up to the last good record in
// this and the later segments, and in any case up to the flushed offset.
func (w *recovery) quarantineTail(first *segment.Segment) error {
	for _, seg := range w.log.segments.Segments()[:w.lastUsed+1] {
		if seg.Base() < first.Base() {
			continue
		}
		from := max(w.pos, seg.Base())
		to, err := lastGoodEnd(seg, from, w.crcs)
		if err != nil {
			return err
		}
		if to = max(to, min(w.flushed, seg.End())); to <= from {
			continue
		}
		if _, err := w.quarantineDamage(seg, from, to); err != nil && w.pos < w.flushed {
			return err
		} else if err != nil { // unacknowledged messages must not prevent a start
			w.log.logger.Warn("torn writes dropped without a copy", "offset", from, "bytes", to-from, "err", err)
		}
	}
	return nil
}

// lastGoodEnd returns the end of the last good record of a segment at or after from, or from if there is none.
func lastGoodEnd(seg *segment.Segment, from int64, crcs record.Span) (end int64, err error) {
	end = from
	extend := func(at int64, rest []byte) bool {
		if v, ok := record.Good(rest, at, crcs); ok {
			end = max(end, at+int64(v.Size()))
		}
		return true
	}
	err = withData(seg, func(data []byte) error {
		rest := data[from-seg.Base():]
		extend(from, rest) // EachClaim skips it
		record.EachClaim(rest, from, extend)
		return nil
	})
	return end, err
}
