package spool

import (
	"cmp"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// A walk goes over the log at Open: it verifies every record, hands those that
// the queues lack to the dispatcher, mends damage and finds the end.
type walk struct {
	s    *Spool
	from int64 // records from here on are dispatched
	mark int64 // everything before was durable once
	// sealed is where records must carry a record CRC.
	sealed record.Span
	// unsure: no checkpoint tells whether a segment that begins with such records has
	// others as well.
	unsure bool
	pos    int64
	last   int64 // store time of the newest record, 0 before the first
	// before is the store time of the newest record before from, back where
	// store time last went back: 0 when not known.
	before, back int64
	exact        bool    // a record began at from, or the log ended there
	unknown      bool    // the store is ours, and no checkpoint tells what was durable
	claims       []int64 // where records claim to be, as far as later looked
	used         int     // index of the last segment whose first bytes are not zero
	clean        bool    // the spool was stopped properly at from
	rebuilt      bool    // the queues were emptied before

	// ends are where the queues with held records ended before they were rebuilt.
	ends  map[*Queue]int64
	holes int
}

// run walks from a record to the end of the log, which it leaves in w.pos, and returns
// the segment it is in.
func (w *walk) run(start int64) (*segment.Segment, error) {
	w.pos = start
	for {
		seg := w.s.seq.Find(w.pos)
		if seg == nil { // the last segment is full to its end
			next, err := w.s.seq.Advance()
			if err != nil {
				return nil, err
			}
			return next, w.publish()
		}
		ended, err := w.segment(seg)
		if err != nil {
			return nil, fmt.Errorf("walk segment %s: %w", segment.FileName(seg.Base()), err)
		}
		if ended {
			return seg, w.publish()
		}
	}
}

func (w *walk) publish() error {
	w.exact = w.exact || w.pos == w.from
	d := &w.s.dispatch
	d.mu.Lock()
	defer d.mu.Unlock()
	return w.publishLocked()
}

// publishLocked leaves units that a full disk does not take to the dispatcher.
func (w *walk) publishLocked() error {
	err := w.s.publishLocked()
	if segment.NoSpace(err) {
		return nil
	}
	return err
}

// segment walks one segment from w.pos on. ended tells that the log ends in
// it; otherwise w.pos is then in a later one.
func (w *walk) segment(seg *segment.Segment) (ended bool, err error) {
	if err := seg.Acquire(); err != nil {
		return false, err
	}
	defer seg.Release()
	defer segment.PanicOnFault()()
	defer segment.CatchFault(&err)
	data := seg.Data()
	for w.pos < seg.End() {
		rest := data[w.pos-seg.Base():]
		v, ok := record.Good(rest, w.pos, w.sealed)
		if !ok && w.unsure {
			if v, ok = record.Unsealed(rest, w.pos); ok {
				w.sealed.From = seg.End()
			}
		}
		if ok {
			if err := w.record(&v); err != nil {
				return false, err
			}
			continue
		}
		if size, magic := record.Head(rest); magic == message.MagicBlank && int(size) == len(rest) {
			w.exact = w.exact || w.pos == w.from
			w.pos = seg.End()
			break
		}
		next, ok, err := w.afterDamage(seg, rest)
		if err != nil || !ok {
			return !ok, err
		}
		w.pos = next
	}
	return false, nil
}

func (w *walk) record(v *message.View) error {
	d := &w.s.dispatch
	w.exact = w.exact || w.pos == w.from
	if w.pos >= w.from && v.StoreTimestamp() < cmp.Or(w.last, w.before) && w.pos%w.s.o.SegmentBytes == 0 {
		w.back = max(w.back, w.pos) // the clock went back after the last checkpoint
	}
	w.last = v.StoreTimestamp()
	if w.pos >= w.from {
		d.mu.Lock()
		w.s.unit(v)
		var err error
		if len(d.touched) > 0 && w.pos%roundBytes < int64(v.Size()) {
			err = w.publishLocked()
		}
		d.mu.Unlock()
		if err != nil {
			return err
		}
	}
	w.pos += int64(v.Size())
	return nil
}

// afterDamage decides what the bytes at w.pos mean, which are no good record:
// the end of the log, or damage in its middle that has to be passed.
//
// The end: no good record follows; or some do, but the place is beyond what
// was ever known to be durable. Then they are parts of writes that a power cut
// tore, nobody was told they are stored, and a queue must not get them without
// those that went missing between. Where the checkpoint that would tell is lost, store times have to.
func (w *walk) afterDamage(seg *segment.Segment, rest []byte) (next int64, goOn bool, err error) {
	size, magic := record.Head(rest)
	zero := size == 0 && magic == 0
	if w.clean && zero && w.pos == w.from {
		return 0, false, nil
	}
	next, found, err := w.later(seg, rest)
	if err != nil {
		return 0, false, err
	}
	if found && (w.pos < w.mark || w.unknown && w.settled(next)) {
		w.holes++
		return next, true, w.hole(seg, next)
	}
	if found || w.pos < w.mark {
		// Bytes that somebody may miss are copied before they go.
		if err := w.quarantineTail(seg); segment.NoSpace(err) {
			return seg.End(), true, w.passTail(seg)
		} else if err != nil {
			return 0, false, err
		}
	}
	if found { // later has not looked further
		record.EachClaim(rest, w.pos, func(at int64, _ []byte) bool {
			w.claims = append(w.claims, at)
			return true
		})
	}
	return 0, false, w.cut(seg, zero)
}

// settledAfter is the time after which a record is on disk in every flush mode.
const settledAfter = 2 * time.Minute

// settled tells whether the place at w.pos was written long before the newest part
// of the log: then it was durable, and was damaged since. next is the good record
// that follows.
func (w *walk) settled(next int64) bool {
	segs := w.s.seq.Segments()
	newest, following := firstStoreTime(segs[w.used]), int64(0)
	if seg := w.s.seq.Find(next); seg != nil && seg.Acquire() == nil {
		defer seg.Release()
		if v, ok := record.Good(seg.Data()[next-seg.Base():], next, w.sealed); ok {
			following = v.StoreTimestamp()
		}
	}
	before := w.last
	if before == 0 {
		before = following
	}
	return max(newest, following)-before >= settledAfter.Milliseconds()
}

// maxReach is how far behind the end of the log a process that flushed before it answered
// may have written: maxUnflushed, and the longest run.
const maxReach = 64 << 20

// later searches for the next good record after the damage at w.pos, in this
// segment and in the used ones after it. It notes what claims to be a record on the way.
func (w *walk) later(seg *segment.Segment, rest []byte) (next int64, ok bool, err error) {
	if err := seg.Reopen(); err != nil {
		return 0, false, err
	}
	rest = rest[:seg.StorageEnd(w.pos)-w.pos]
	if reach := w.s.reach; reach > 0 && w.pos >= w.mark {
		rest = rest[:min(reach, int64(len(rest)))]
	}
	w.claims = w.claims[:0]
	record.EachClaim(rest, w.pos, func(at int64, b []byte) bool {
		w.claims = append(w.claims, at)
		_, ok = record.Good(b, at, w.sealed)
		next = at
		return !ok
	})
	if ok {
		return next, true, nil
	}
	segs := w.s.seq.Segments()
	for i := range segs[:w.used+1] {
		if segs[i].Base() <= seg.Base() {
			continue
		}
		if at, ok, err := firstGood(segs[i], w.sealed); ok || err != nil {
			return at, ok, err
		}
	}
	return 0, false, nil
}

// firstGood returns the offset of the first good record in a segment.
func firstGood(seg *segment.Segment, sealed record.Span) (at int64, ok bool, err error) {
	if err := seg.Acquire(); err != nil {
		return 0, false, err
	}
	defer seg.Release()
	if _, ok := record.Good(seg.Data(), seg.Base(), sealed); ok {
		return seg.Base(), true, nil
	}
	at, ok = record.Find(seg.Data(), seg.Base(), sealed)
	return at, ok, nil
}

// cut ends the log at w.pos durably: neither the bytes there nor any record
// that claims its place behind can be taken for part of the log later.
func (w *walk) cut(seg *segment.Segment, zero bool) error {
	places := w.claims
	if !zero {
		places = append(places, w.pos)
	}
	if len(places) == 0 {
		return nil
	}
	if err := seg.Reopen(); err != nil {
		return err
	}
	var zeros [cutLen]byte
	for _, at := range places {
		n := min(cutLen, seg.End()-at)
		if _, err := seg.WriteAt(zeros[:n], at); err != nil {
			return err
		}
	}
	w.s.log.Warn("log cut at a torn record", "offset", w.pos, "records dropped", len(places))
	return seg.Sync()
}

// headZero tells whether a segment's first bytes are zero: nothing was
// appended to it, or it was cut at its start.
func headZero(seg *segment.Segment) (zero bool, err error) {
	if err := seg.Acquire(); err != nil {
		return false, err
	}
	defer seg.Release()
	defer segment.PanicOnFault()()
	size, magic := record.Head(seg.Data())
	return size == 0 && magic == 0, nil
}

// withFirst calls f with the first record of a segment, unverified; ok is false
// when there is none.
func withFirst(seg *segment.Segment, f func(v *message.View)) (ok bool, err error) {
	if err := seg.Acquire(); err != nil {
		return false, err
	}
	defer seg.Release()
	defer segment.PanicOnFault()()
	var fault error
	defer segment.CatchFault(&fault)
	v, err := placedView(seg.Data(), seg.Base())
	if err == nil {
		f(&v)
		ok = true
	}
	return ok, nil
}

// firstStoreTime is the store time of a segment's first record in ms, or 0.
func firstStoreTime(seg *segment.Segment) (ms int64) {
	_, _ = withFirst(seg, func(v *message.View) { ms = v.StoreTimestamp() })
	return ms
}
