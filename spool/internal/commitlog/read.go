package commitlog

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// ErrNoRecord means that no committed message is at an offset.
var ErrNoRecord = errors.New("no record there")

// A Reader reads the records of a log from its mapped files. It takes no lock that appends hold, and its
// methods may be called concurrently.
type Reader struct {
	log        *Log
	faults     faultLog
	prefetched prefetchedChunks
	unreadable atomic.Int64 // failed reads of records
}

// Record sets v to the committed record at offset, unverified, and pins its file in pins. It is valid until
// the next call, unless it is added to pins. It may fault, so the caller must use segment.PanicOnFault and segment.CatchFault.
func (r *Reader) Record(offset int64, pins *Records, v *message.View) (err error) {
	if offset >= r.log.Committed() {
		return ErrNoRecord
	}
	seg := pins.lastPinned(offset)
	if seg == nil {
		if seg = r.log.segments.Find(offset); seg != nil {
			err = pins.pin(seg)
		}
		if seg == nil || errors.Is(err, segment.ErrRetired) && r.log.Begin() <= offset && offset < r.log.Base() {
			*v, err = r.RetainedRecord(offset, pins)
			return err
		}
		if err != nil {
			return err
		}
	}
	if !messageAt(seg, offset, v) {
		r.unreadable.Add(1)
		return fmt.Errorf("offset %d: %w", offset, ErrNoRecord)
	}
	return nil
}

// messageAt is viewAt for an acquired segment, and does not accept holes.
func messageAt(seg *segment.Segment, offset int64, v *message.View) bool {
	return viewAt(seg.Data()[offset-seg.Base():], offset, v) && !record.IsHole(v)
}

// RetainedRecord returns the record that Record would for an offset whose segment has been deleted.
func (r *Reader) RetainedRecord(offset int64, pins *Records) (message.View, error) {
	m, err := pins.pinRetained(r.log.retained, offset)
	if errors.Is(err, held.ErrNoFile) {
		err = ErrNoRecord
	}
	if err != nil {
		return message.View{}, err
	}
	v, ok, err := m.Record(offset)
	if !ok && err == nil {
		err = ErrNoRecord
	}
	return v, err
}

// WithRecord calls f with the record at offset, unverified, unless it is gone or damaged. It returns an error
// if a later call may succeed. The offset must come from a consume queue.
func (r *Reader) WithRecord(offset int64, f func(v message.View)) error {
	err := r.withRecord(offset, f)
	if Gone(err) || errors.Is(err, segment.ErrFault) && r.FaultIsPermanent(offset) {
		return nil
	}
	return err
}

func (r *Reader) withRecord(offset int64, f func(v message.View)) (err error) {
	var pins Records
	defer pins.Release()
	defer segment.PanicOnFault()()
	defer segment.CatchFault(&err)
	var v message.View
	err = segment.ErrRetired
	if seg := r.log.segments.Find(offset); seg != nil {
		if err = acquireWaiting(seg); err == nil {
			defer seg.Release()
			if !messageAt(seg, offset, &v) {
				return ErrNoRecord
			}
		}
	}
	if errors.Is(err, segment.ErrRetired) {
		v, err = r.RetainedRecord(offset, &pins)
	}
	if err == nil {
		f(v)
	}
	return err
}

// Gone reports whether the error of a read means that the record does not exist, rather than that it could not be read.
func Gone(err error) bool { return errors.Is(err, ErrNoRecord) || errors.Is(err, segment.ErrRetired) }

// ReadAt adds the committed record that begins at offset to into.
func (r *Reader) ReadAt(offset int64, into *Records) (err error) {
	if offset < r.log.Begin() {
		return fmt.Errorf("read at %d: %w, the log begins at %d", offset, ErrNoRecord, r.log.Base())
	}
	defer segment.PanicOnFault()()
	defer segment.CatchFault(&err)
	var v message.View
	if err := r.Record(offset, into, &v); err != nil {
		return fmt.Errorf("read at %d: %w", offset, err)
	}
	into.Add(v.Bytes())
	return nil
}

// ScanRetained calls f with the intact records of a file of retained records from a log offset on,
// until f returns false or damage, which may be nil, returns an error.
func (r *Reader) ScanRetained(file held.File, from int64, f func(*message.View) bool, damage func(Damage) error) (err error) {
	m, err := r.log.retained.Acquire(file.From)
	if err != nil {
		return err
	}
	defer m.Release()
	defer segment.PanicOnFault()()
	defer segment.CatchFault(&err)
	m.Each(from, f, func(d Damage) bool {
		if damage != nil {
			err = damage(d)
		}
		return err == nil
	})
	return err
}
