package commitlog

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// In a store with peers, whatever finds damage lists it as a storedir.Repair. Readers, the dispatcher and
// ReadRaw then stop there until the range is restored, abandoned or overdue.

// ErrRepairing means that a damaged record is being fetched from a peer.
var ErrRepairing = errors.New("a damaged record is being fetched from another replica; try again")

const (
	// maxReadWait and maxRawWait bound how long one read and one ReadRaw wait for a repair.
	maxReadWait = 10 * time.Second
	maxRawWait  = time.Second
	repairPoll  = 5 * time.Millisecond
)

// CauseRot is the cause of damage that is found while the log is open.
const CauseRot = "damaged after it was written"

// SetRepairing says whether a goroutine is fetching the listed ranges. Otherwise no reader waits for them.
func (l *Log) SetRepairing(running bool) { l.repairing.Store(running) }

// RepairLimit returns the first offset, from `from` on, at which readers must wait for a repair, or math.MaxInt64.
func (l *Log) RepairLimit(from int64) int64 {
	for _, r := range l.dir.Repairs() {
		if r.Awaited() && r.To > from {
			return max(r.From, from)
		}
	}
	return math.MaxInt64
}

// Lacks reports whether an offset is in a listed range, abandoned or not.
func (l *Log) Lacks(offset int64) bool {
	for _, r := range l.dir.Repairs() {
		if r.From <= offset && offset < r.To {
			return true
		}
	}
	return false
}

// AwaitRepair asks for the record that a queue has at an offset, and waits until it is worth reading again. It
// returns ErrNoRecord if no peer can supply it, and ErrRepairing if that is not known yet.
func (l *Log) AwaitRepair(offset int64) error {
	if !l.dir.HasPeers || offset < l.Base() || offset >= l.Committed() {
		return ErrNoRecord
	}
	if !l.Lacks(offset) {
		// A queue never points to a blank record, so even that counts as damage.
		if found, err := l.Inspect(offset, l.End(), 1); err == nil && found.IntactTo == offset {
			l.dir.RecordDamage(storedir.Repair{From: offset, To: found.Next, Cause: CauseRot})
		}
	}
	if l.repairing.Load() {
		l.waitAt(offset, maxReadWait)
	}
	if l.RepairLimit(offset) == offset {
		return ErrRepairing
	}
	return nil
}

func (l *Log) waitAt(offset int64, limit time.Duration) {
	for ; limit > 0 && l.RepairLimit(offset) == offset; limit -= repairPoll {
		time.Sleep(repairPoll)
	}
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
func (l *Log) Inspect(from, to, maxBytes int64) (found Inspection, err error) {
	found.IntactTo = from
	stopped, err := l.Scan(from, to, Visitor{
		Record: func(v *message.View) bool {
			at := found.IntactTo
			if at-from >= maxBytes {
				return false
			}
			if _, good := record.Good(v.Bytes(), at, l.crcSpan()); !good || record.IsHole(v) {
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

// ReadIntact returns the first raw data in [from, to) that is neither damaged nor a substitute for lost
// records, and its offset. The data ends at limit at the latest, and is empty if there is none. It reads one
// segment, and at most maxBytes unless the first record is larger.
func (l *Log) ReadIntact(from, to, limit int64, maxBytes int) (start int64, data []byte, err error) {
	limit = min(limit, l.End())
	seg, reread := l.segments.Find(from), int64(-1)
	for start = from; seg != nil && start < min(to, limit, seg.End()); {
		found, err := l.Inspect(start, limit, min(to-start, int64(maxBytes)))
		switch {
		case errors.Is(err, segment.ErrRetired) && start < l.Base():
			return start, nil, nil
		case err != nil:
			return start, nil, err
		case found.IntactTo > start:
			err := withData(seg, func(mapped []byte) error {
				data = append(data, mapped[start-seg.Base():found.IntactTo-seg.Base()]...)
				return nil
			})
			return start, data, err
		case found.Damaged:
		case l.EndsSegment(start) && !l.lost(start):
			return start, message.BlankRecord(nil, int32(seg.End()-start)), nil
		case !l.Lacks(start) && !l.lost(start) && reread != start:
			reread = start // a repair may have ended since the inspection
			continue
		}
		start = found.Next
	}
	return start, nil, nil
}

// EndsSegment reports whether a blank record that replaces no lost records is at an offset before End.
func (l *Log) EndsSegment(offset int64) (blank bool) {
	// The list comes first: a substitute is listed before it is written, and until it has been overwritten.
	seg := l.segments.Find(offset)
	if seg == nil || l.Lacks(offset) {
		return false
	}
	err := withData(seg, func(mapped []byte) error {
		blank = isBlank(mapped[offset-seg.Base():], seg.End()-offset)
		return nil
	})
	return err == nil && blank
}

// lost reports whether the loss log covers an offset. That includes the holes of releases without repair.
func (l *Log) lost(offset int64) bool {
	for _, loss := range l.dir.Losses() {
		if loss.Topic == "" && loss.Cause != storedir.CauseLostEnd && loss.From <= offset && offset < loss.To {
			return true
		}
	}
	return false
}

// Overwrite durably replaces a part of the listed range r by the result of a peer's ReadIntact, and returns
// the offset after it. A power cut leaves any mixture of old and new sectors, so r must stay listed until it returns.
func (l *Log) Overwrite(r storedir.Repair, start int64, data []byte) (end int64, err error) {
	seg := l.segments.Find(r.From)
	if seg == nil {
		return 0, segment.ErrRetired
	}
	if end, err = l.checkReplacement(seg, r, start, data); err != nil {
		return 0, err
	}
	l.ForgetSummaries() // that of a blank record would make the dispatcher and the key index skip the restored records
	if err := seg.Overwrite(data, start); err != nil || start == r.From {
		return end, err
	}
	// A hole or blank record at the range's start would hide the restored records from a scan.
	if found, err := l.Inspect(r.From, l.End(), start-r.From); err == nil && found.IntactTo+markerLen <= start {
		return end, seg.Overwrite(padding[:markerLen], found.IntactTo)
	}
	return end, nil
}

// checkReplacement returns the end of raw data, if it begins inside r and has only intact messages that the log covers.
func (l *Log) checkReplacement(seg *segment.Segment, r storedir.Repair, start int64, data []byte) (end int64, err error) {
	var v message.View
	for end = start; len(data) > 0 && r.From <= end && end < r.To; {
		if len(data) == markerLen && isBlank(data, seg.End()-end) && r.To == seg.End() {
			data, end = nil, seg.End()
		} else if record.Intact(data, end, l.crcSpan(), &v) && !record.IsHole(&v) && end+int64(v.Size())+markerLen <= seg.End() {
			data, end = data[v.Size():], end+int64(v.Size())
		} else {
			break
		}
	}
	if len(data) > 0 || end > l.End() {
		return 0, fmt.Errorf("%w: the peer has no matching record at offset %d", ErrBadRaw, end)
	}
	return end, nil
}

// listSubstitutes durably lists a run's hole records, or the rest of the segment if the run is a blank record.
func (l *Log) listSubstitutes(run *rawRun) {
	if !l.dir.HasPeers {
		return
	}
	list := func(from, to int64) {
		l.dir.RecordDamage(storedir.Repair{From: from, To: to, Cause: "the master could not read it"})
	}
	data := run.data
	if data == nil {
		list(run.offset, l.segments.Last().End())
	}
	for v, err := message.ViewOf(data); err == nil; v, err = message.ViewOf(data) {
		if data = data[v.Size():]; record.IsHole(&v) {
			list(v.PhysicalOffset(), v.PhysicalOffset()+int64(v.Size()))
		}
	}
	l.dir.SaveLosses()
}

// maxRecreated bounds the segments that recreateOldest brings back. More than that need a seed.
const maxRecreated = 4096

// recreateOldest creates an empty file in place of the first segment, if the checkpoint lists one that is gone.
// The log then keeps its start, so no follower deletes those segments, and they are repaired like any others.
// After a power cut, the next start finds the file missing or too short again.
func (l *Log) recreateOldest(want checkpoint.Extent, bases []int64) (recreated bool, err error) {
	if !l.dir.HasPeers || !want.Known || len(bases) == 0 {
		return false, nil
	}
	if gone, size := bases[0]-want.Start, l.o.SegmentBytes; gone <= 0 || gone%size != 0 || gone/size > maxRecreated {
		return false, nil
	}
	f, err := l.dir.FS.Create(l.dir.Path(segmentName(want.Start)))
	if err != nil {
		return false, fmt.Errorf("cannot replace a missing log file: %w", err)
	}
	return true, errors.Join(f.Close(), l.dir.FS.SyncDir(l.dir.Path(DirName)))
}
