package commitlog

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// A Walker decides which bytes of a stopped log are records, which are damage, and where the log ends. It
// changes nothing: recovery repairs what it yields, and the offline tools print it.
type Walker struct {
	// Quick omits the checksums of flushed records.
	Quick bool

	files          Files
	flushed        int64       // everything before was once durable
	flushedUnknown bool        // the store is Sluice's, but no checkpoint gives flushed
	syncFlush      bool        // the last run flushed synchronously
	cleanEnd       int64       // where a clean shutdown left the log's end, or noRecord
	crcs           record.Span // records in it must have a record CRC
	crcsGuessed    bool        // crcs.From comes from the segments' first records only
	lastUsed       int         // index of the last file with records

	pos       int64
	storeTime int64 // of the last record passed, or 0
}

// A WalkVisitor receives what a Walker finds, in the order of the log. An error ends the walk before that place.
type WalkVisitor interface {
	// Record gets each good record, including holes. v is valid only during the call.
	Record(v *message.View) error
	// Blank gets the offset of each blank record, which ends its segment.
	Blank(offset int64) error
	// Damage gets each range that was durable and has no good record, if one follows it.
	Damage(from, to int64, cause error) error
}

// A LogEnd is the result of a walk.
type LogEnd struct {
	Offset int64
	Cause  error // why there is no record at Offset
	Lost   bool  // the log was once durable beyond Offset
	Torn   bool  // good records follow, which were never known to be durable

	claims []int64 // later places in the segment whose bytes claim to be a record; incomplete if Torn
}

// Causes of damage, besides the errors of package message.
var (
	errZeros       = errors.New("zeros where a record was")
	errFileMissing = errors.New("the log file is missing")
	errFileShort   = errors.New("the log file is cut short")
	errMisplaced   = errors.New("a record of another place in the log")
	errNoCRC       = errors.New("the record CRC is gone")
)

// Flushed returns the offset before which everything was once durable.
func (w *Walker) Flushed() int64 { return w.flushed }

// Walk visits the log from a record boundary to its end.
//
// The log ends at bytes that are no good record if none follows. It also ends there if the place was never known
// to be durable: the later records are then parts of writes that a power cut tore. None was acknowledged, and a
// queue must not get them without the missing ones before them.
func (w *Walker) Walk(from int64, visit WalkVisitor) (LogEnd, error) {
	for w.pos = from; ; {
		cause, err := w.visitGood(visit)
		end := LogEnd{Offset: w.pos, Cause: cause, Lost: w.pos < w.flushed}
		if err != nil || w.pos == w.cleanEnd && errors.Is(cause, errZeros) && !end.Lost {
			return end, err
		}
		next, claims, err := w.findNextGood()
		if err != nil {
			return end, err
		}
		if next == noRecord || !w.wasDurable(next) {
			end.Torn, end.claims = next != noRecord, claims
			return end, nil
		}
		if err := visit.Damage(w.pos, next, cause); err != nil {
			return end, err
		}
		w.pos = next
	}
}

// visitGood moves w.pos past good and blank records, and returns what is wrong with the bytes after them.
func (w *Walker) visitGood(visit WalkVisitor) (cause, err error) {
	for cause == nil {
		base, ok := w.files.baseOf(w.pos)
		if !ok {
			return errFileMissing, nil
		}
		err := w.files.Map(base, func(data []byte) (err error) {
			cause, err = w.visitSegment(base, data, visit)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("walk segment %s: %w", segment.FileName(base), err)
		}
	}
	return cause, nil
}

// visitSegment is visitGood for one segment. cause is nil if it has reached the segment's end.
func (w *Walker) visitSegment(base int64, data []byte, visit WalkVisitor) (cause, err error) {
	var v message.View
	for end := base + w.files.SegmentBytes; w.pos < end; {
		switch rest := data[min(w.pos-base, int64(len(data))):]; {
		case w.good(rest, end, &v):
			if err := visit.Record(&v); err != nil {
				return nil, err
			}
			w.pos, w.storeTime = w.pos+int64(v.Size()), v.StoreTimestamp()
		case isBlank(rest, end-w.pos):
			if err := visit.Blank(w.pos); err != nil {
				return nil, err
			}
			w.pos = end
		default:
			return causeOf(rest, w.pos), nil
		}
	}
	return nil, nil
}

// good sets v to the record at w.pos, where rest begins, and reports whether it is good.
func (w *Walker) good(rest []byte, segmentEnd int64, v *message.View) (ok bool) {
	if w.Quick && w.pos < w.flushed {
		return ViewAt(rest, w.pos, v)
	}
	*v, ok = record.Good(rest, w.pos, w.crcs)
	if ok || !w.crcsGuessed {
		return ok
	}
	*v, ok = record.Unsealed(rest, w.pos)
	if ok {
		w.crcs.From = segmentEnd
	}
	return ok
}

// causeOf returns what is wrong with the bytes at a log offset, which are no good record.
func causeOf(rest []byte, offset int64) (err error) {
	defer segment.CatchFault(&err)
	size, magic := record.Head(rest)
	v, err := message.ViewOf(rest)
	switch {
	case len(rest) == 0:
		return errFileShort
	case size == 0 && magic == 0:
		return errZeros
	case err != nil:
		return err
	case v.PhysicalOffset() != offset:
		return errMisplaced
	}
	return cmp.Or(v.Verify(), errNoCRC)
}

// maxTornBytes is how far past the flushed offset a process can have written under synchronous flush:
// maxUnflushed plus the longest write.
const maxTornBytes = 64 << 20

// findNextGood searches this segment and the used ones after it for the first good record after w.pos, and
// returns its offset or noRecord. claims are those that it has passed in this segment.
func (w *Walker) findNextGood() (next int64, claims []int64, err error) {
	next = noRecord
	for i, base := range w.files.Bases {
		from, to, current := max(w.pos, base), base+w.files.SegmentBytes, base <= w.pos
		if from >= to || !current && i > w.lastUsed {
			continue
		}
		if current && w.syncFlush && from >= w.flushed {
			to = min(to, from+maxTornBytes)
		}
		err = w.files.eachClaim(base, from, to, func(at int64, rest []byte) bool {
			if at == w.pos {
				return true
			}
			if _, ok := record.Good(rest, at, w.crcs); ok {
				next = at
			} else if current {
				claims = append(claims, at)
			}
			return next == noRecord
		})
		if err != nil || next != noRecord {
			break
		}
	}
	return next, claims, err
}

// maxFlushDelay is the age at which a record is on disk in every flush mode.
const maxFlushDelay = 2 * time.Minute

// wasDurable reports whether the place at w.pos was once on disk. next is the good record after it. Without
// a checkpoint, that holds for a place that was written long before the newest part of the log.
func (w *Walker) wasDurable(next int64) bool {
	if w.pos < w.flushed || !w.flushedUnknown {
		return w.pos < w.flushed
	}
	following := w.storeTimeAt(next)
	newest := max(following, w.storeTimeAt(w.files.Bases[w.lastUsed]))
	return newest-cmp.Or(w.storeTime, following) >= maxFlushDelay.Milliseconds()
}

// storeTimeAt returns the store time of the record at an offset, or 0 if it cannot be read.
func (w *Walker) storeTimeAt(offset int64) (ms int64) {
	_ = w.files.withRecord(offset, func(v *message.View) { ms = v.StoreTimestamp() })
	return ms
}
