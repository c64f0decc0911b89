package commitlog

import (
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"syscall"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/segment"
)

// MaxPins bounds the files that one read keeps mapped: 1 on a 32-bit machine, otherwise 1,024. Each message of
// a slow queue or a query can be in a different file, and a 32-bit process cannot map them all. Tests lower it.
var MaxPins = max(1, 1024*(bits.UintSize/64))

// Records are slices of mapped files, which stay pinned until Release, or copies beyond MaxPins files. One
// goroutine uses them at a time; reusing them allocates nothing else. The zero value is ready.
type Records struct {
	records  [][]byte
	segments []*segment.Segment
	retained []*held.Mapping
	copied   int // the first records, which are not in mapped files
	bytes    int
	scratch  []byte
	err      error
}

// Len returns the number of records.
func (r *Records) Len() int { return len(r.records) }

// Bytes returns the stored size of all records.
func (r *Records) Bytes() int { return r.bytes }

// Err returns the device fault that ended the last Each or AppendTo early, or nil.
func (r *Records) Err() error { return r.err }

// Add appends a record whose file r has pinned.
func (r *Records) Add(record []byte) {
	r.records = append(r.records, record)
	r.bytes += len(record)
}

// Reverse reverses the order of the records. None may be added afterwards.
func (r *Records) Reverse() { slices.Reverse(r.records) }

// Scratch returns a buffer of n bytes that later calls reuse.
func (r *Records) Scratch(n int) []byte {
	if cap(r.scratch) < n {
		r.scratch = make([]byte, n)
	}
	return r.scratch[:n]
}

// Each calls f with each record until f returns false. A record is as stored, including its record
// CRC, and is valid until Release.
func (r *Records) Each(f func(record []byte) bool) {
	r.err = nil
	defer segment.PanicOnFault()()
	defer segment.CatchFault(&r.err)
	for _, record := range r.records {
		if !f(record) {
			return
		}
	}
}

// AppendTo appends the records without their record CRC to dst, as a pull response carries them. If the
// device cannot read a record, it appends those before it, and Err says why.
func (r *Records) AppendTo(dst []byte) (out []byte) {
	r.err = nil
	defer func() {
		if r.err != nil {
			r.err = fmt.Errorf("copy record: %w", r.err)
		}
	}()
	defer segment.PanicOnFault()()
	defer segment.CatchFault(&r.err)
	out = dst
	for _, record := range r.records {
		out = message.AppendStripped(out, record)
	}
	return out
}

// Release unpins the files and empties r. The records must not be used afterwards.
func (r *Records) Release() {
	r.unpin()
	clear(r.records)
	r.records, r.copied, r.bytes, r.err = r.records[:0], 0, 0, nil
}

func (r *Records) unpin() {
	for _, seg := range r.segments {
		seg.Release()
	}
	for _, m := range r.retained {
		m.Release()
	}
	clear(r.segments)
	clear(r.retained)
	r.segments, r.retained = r.segments[:0], r.retained[:0]
}

// unpinIfFull copies the records and unpins their files if r may not pin another. It may fault.
func (r *Records) unpinIfFull() {
	if len(r.segments)+len(r.retained) < MaxPins {
		return
	}
	for ; r.copied < len(r.records); r.copied++ {
		r.records[r.copied] = slices.Clone(r.records[r.copied])
	}
	r.unpin()
}

// lastPinned returns the segment that r pinned last if it contains a log offset, or else nil.
func (r *Records) lastPinned(offset int64) *segment.Segment {
	if n := len(r.segments); n > 0 && r.segments[n-1].Base() <= offset && offset < r.segments[n-1].End() {
		return r.segments[n-1]
	}
	return nil
}

func (r *Records) pin(seg *segment.Segment) error {
	if slices.Contains(r.segments, seg) {
		return nil
	}
	r.unpinIfFull()
	if err := acquireWaiting(seg); err != nil {
		return err
	}
	r.segments = append(r.segments, seg)
	return nil
}

// acquireWaiting pins a segment. On a 32-bit machine it waits up to two seconds for other reads to free address space.
func acquireWaiting(seg *segment.Segment) error {
	const attempts, pause = 400, 5 * time.Millisecond
	for attempt := 1; ; attempt++ {
		if err := seg.Acquire(); bits.UintSize == 64 || attempt == attempts || !errors.Is(err, syscall.ENOMEM) {
			return err
		}
		time.Sleep(pause)
	}
}

// pinRetained pins the file of retained records that covers a log offset.
func (r *Records) pinRetained(set *held.Set, offset int64) (*held.Mapping, error) {
	for _, m := range slices.Backward(r.retained) {
		if m.From <= offset && offset < m.To {
			return m, nil
		}
	}
	r.unpinIfFull()
	m, err := set.Acquire(offset)
	if err == nil {
		r.retained = append(r.retained, m)
	}
	return m, err
}
