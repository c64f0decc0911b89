package commitlog

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// Repairs restores the damaged ranges of a log from its peers. In a store with peers, whatever finds damage lists it as
// a storedir.Repair. Readers, the dispatcher and ReadRaw then stop there until the range is restored, abandoned or overdue.
type Repairs struct {
	log    *Log
	ask    atomic.Pointer[AskPeers] // see SetRunning
	remote remoteRecords
}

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

// SetRunning says that a goroutine is fetching the listed ranges, and how readers reach the peers. While ask is nil, no reader waits.
func (p *Repairs) SetRunning(ask *AskPeers) { p.ask.Store(ask) }

// Limit returns the first offset, from `from` on, at which readers must wait for a repair, or math.MaxInt64.
func (p *Repairs) Limit(from int64) int64 {
	for _, listed := range p.log.dir.Repairs() {
		if listed.Awaited() && listed.To > from {
			return max(listed.From, from)
		}
	}
	return math.MaxInt64
}

// Lacks reports whether an offset is in a listed range, abandoned or not.
func (p *Repairs) Lacks(offset int64) bool {
	for _, listed := range p.log.dir.Repairs() {
		if listed.From <= offset && offset < listed.To {
			return true
		}
	}
	return false
}

// Await asks for the record that a queue has at an offset, and waits until it is worth reading again. It
// returns ErrNoRecord if no peer can supply it, and ErrRepairing if that is not known yet.
func (p *Repairs) Await(offset int64) error {
	if !p.log.dir.HasPeers || offset < p.log.Base() || offset >= p.log.Committed() {
		return ErrNoRecord
	}
	if !p.Lacks(offset) {
		// A queue never points to a blank record, so even that counts as damage.
		if found, err := p.log.Reader.Inspect(offset, p.log.End(), 1); err == nil && found.IntactTo == offset {
			p.log.dir.RecordDamage(storedir.Repair{From: offset, To: found.Next, Cause: CauseRot})
		}
	}
	if p.ask.Load() != nil {
		p.waitAt(offset, maxReadWait)
	}
	if p.Limit(offset) == offset {
		return ErrRepairing
	}
	return nil
}

func (p *Repairs) waitAt(offset int64, limit time.Duration) {
	for ; limit > 0 && p.Limit(offset) == offset; limit -= repairPoll {
		time.Sleep(repairPoll)
	}
}

// ReadIntact returns the first raw data in [from, to) that is neither damaged nor a substitute for lost
// records, and its offset. The data ends at limit at the latest, and is empty if there is none. It reads one
// segment, and at most maxBytes unless the first record is larger.
func (p *Repairs) ReadIntact(from, to, limit int64, maxBytes int) (start int64, data []byte, err error) {
	limit = min(limit, p.log.End())
	seg, reread := p.log.segments.Find(from), int64(-1)
	if seg == nil {
		return p.readRetained(from, min(to, limit), maxBytes)
	}
	for start = from; start < min(to, limit, seg.End()); {
		found, err := p.log.Reader.Inspect(start, limit, min(to-start, int64(maxBytes)))
		switch {
		case errors.Is(err, segment.ErrRetired) && start < p.log.Base():
			return p.readRetained(start, min(to, limit), maxBytes)
		case err != nil:
			return start, nil, err
		case found.IntactTo > start:
			err := withData(seg, func(mapped []byte) error {
				data = append(data, mapped[start-seg.Base():found.IntactTo-seg.Base()]...)
				return nil
			})
			return start, data, err
		case found.Damaged:
		case p.EndsSegment(start) && !p.lost(start):
			return start, message.BlankRecord(nil, int32(seg.End()-start)), nil
		case !p.Lacks(start) && !p.lost(start) && reread != start:
			reread = start // a repair may have ended since the inspection
			continue
		}
		start = found.Next
	}
	return start, nil, nil
}

// EndsSegment reports whether a blank record that replaces no lost records is at an offset before End.
func (p *Repairs) EndsSegment(offset int64) (blank bool) {
	// The list comes first: a substitute is listed before it is written, and until it has been overwritten.
	seg := p.log.segments.Find(offset)
	if seg == nil || p.Lacks(offset) {
		return false
	}
	err := withData(seg, func(mapped []byte) error {
		blank = isBlank(mapped[offset-seg.Base():], seg.End()-offset)
		return nil
	})
	return err == nil && blank
}

// lost reports whether the loss log covers an offset. That includes the holes of releases without repair.
func (p *Repairs) lost(offset int64) bool {
	for _, loss := range p.log.dir.Losses() {
		if loss.Topic == "" && loss.Cause != storedir.CauseLostEnd && loss.From <= offset && offset < loss.To {
			return true
		}
	}
	return false
}

// Overwrite durably replaces a part of a listed range by the result of a peer's ReadIntact, and returns
// the offset after it. A power cut leaves any mixture of old and new sectors, so the range must stay listed until it returns.
func (p *Repairs) Overwrite(listed storedir.Repair, start int64, data []byte) (end int64, err error) {
	seg := p.log.segments.Find(listed.From)
	if seg == nil {
		return 0, segment.ErrRetired
	}
	if end, err = p.checkReplacement(seg, listed, start, data); err != nil {
		return 0, err
	}
	p.log.ForgetSummaries() // that of a blank record would make the dispatcher and the key index skip the restored records
	if err := seg.Overwrite(data, start); err != nil || start == listed.From {
		return end, err
	}
	// A hole or blank record at the range's start would hide the restored records from a scan.
	if found, err := p.log.Reader.Inspect(listed.From, p.log.End(), start-listed.From); err == nil && found.IntactTo+markerLen <= start {
		return end, seg.Overwrite(padding[:markerLen], found.IntactTo)
	}
	return end, nil
}

// checkReplacement returns the end of raw data, if it begins inside the listed range and has only intact messages that the log covers.
func (p *Repairs) checkReplacement(seg *segment.Segment, listed storedir.Repair, start int64, data []byte) (end int64, err error) {
	var v message.View
	for end = start; len(data) > 0 && listed.From <= end && end < listed.To; {
		if len(data) == markerLen && isBlank(data, seg.End()-end) && listed.To == seg.End() {
			data, end = nil, seg.End()
		} else if record.Intact(data, end, p.log.crcSpan(), &v) && !record.IsHole(&v) && end+int64(v.Size())+markerLen <= seg.End() {
			data, end = data[v.Size():], end+int64(v.Size())
		} else {
			break
		}
	}
	if len(data) > 0 || end > p.log.End() {
		return 0, fmt.Errorf("%w: the peer has no matching record at offset %d", ErrBadRaw, end)
	}
	return end, nil
}

// listSubstitutes durably lists a run's hole records, or the rest of the segment if the run is a blank record.
func (p *Repairs) listSubstitutes(run *rawRun) {
	if !p.log.dir.HasPeers {
		return
	}
	list := func(from, to int64) {
		p.log.dir.RecordDamage(storedir.Repair{From: from, To: to, Cause: "the master could not read it"})
	}
	data := run.data
	if data == nil {
		list(run.offset, p.log.segments.Last().End())
	}
	for v, err := message.ViewOf(data); err == nil; v, err = message.ViewOf(data) {
		if data = data[v.Size():]; record.IsHole(&v) {
			list(v.PhysicalOffset(), v.PhysicalOffset()+int64(v.Size()))
		}
	}
	p.log.dir.SaveLosses()
}
