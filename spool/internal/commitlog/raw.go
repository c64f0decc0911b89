package commitlog

import (
	"errors"
	"fmt"
	"math"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/record"
)

// Raw data is a sequence of whole records exactly as stored. A blank record is reduced to its
// header, without the old bytes that follow it in the file, and is the last record of its data.

// ErrBadRaw means that raw data does not continue the log. Nothing of it was appended.
var ErrBadRaw = errors.New("raw data does not continue the log")

// maxRawWrite is the size above which raw data is split into several writes; see maxTornBytes.
const maxRawWrite = 4 << 20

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
			l.Repairs.listSubstitutes(run)
		}
		if err = l.writer.lock(); err == nil {
			err = l.writer.appendRawLocked(run)
			l.writer.unlock()
			l.writer.notifyAppended()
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

func (w *writer) appendRawLocked(run *rawRun) error {
	if run.offset != w.end {
		return fmt.Errorf("cannot append raw data at %d: a concurrent append moved the log's end to %d", run.offset, w.end)
	}
	// The leader may have used its reserve for these records, and a follower must store all that it has.
	if err := w.admit(HalfLimit); err != nil {
		return err
	}
	if run.data == nil {
		// After a short segment of the leader, filled or reused blocks would count towards the follower's
		// limits. They are after the log's end, so a power cut may leave them or not.
		w.log.Preparer.leaderEndsEarly.Store(w.segment.FreeRest(w.end + markerLen))
		return w.roll(HalfLimit, 0)
	}
	end := w.end + int64(len(run.data))
	if err := w.writeRaw(run.data); err != nil {
		return err
	}
	if run.firstTime != 0 {
		if run.firstTime < w.storeTime && w.end == w.segment.Base() {
			w.log.clockStepAt.Store(w.end)
		}
		w.storeTime = run.lastTime
	}
	w.summarizer.addRun(run.data, &w.log.recent)
	w.setEnd(end)
	return nil
}

// maxCopiedRaw is the size of raw data above which a second write is cheaper than a copy.
const maxCopiedRaw = 32 << 10

// writeRaw is write for records that still need the end marker and the padding of writeRun. It copies only
// the last page of large data. A power cut leaves any sectors of the two writes, as it does of one.
func (w *writer) writeRaw(data []byte) error {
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
	w.erase(written)
	return w.log.WriteError(err)
}
