package commitlog

import (
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/segment"
)

// maxRetainedPins bounds the files of retained records that one read maps. Each message of a slow
// queue can be in a different file, and a 32-bit process cannot map them all.
const maxRetainedPins = 2

// Records are slices of mapped files, which stay pinned until Release. One goroutine uses them at a
// time; reusing them allocates nothing. The zero value is ready.
type Records struct {
	records  [][]byte
	segments []*segment.Segment
	retained []*held.Mapping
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

// Reverse reverses the order of the records.
func (r *Records) Reverse() { slices.Reverse(r.records) }

// PinLimitReached reports whether a read should stop so as not to map further files.
func (r *Records) PinLimitReached() bool { return len(r.retained) >= maxRetainedPins }

// Scratch returns a buffer of n bytes that later calls reuse.
func (r *Records) Scratch(n int) []byte {
	if cap(r.scratch) < n {
		r.scratch = make([]byte, n)
	}
	return r.scratch[:n]
}

// Each calls f with each record as stored, until f returns false.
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

// AppendTo appends the records, without their record CRC, to dst. It stops before a record that the device cannot read.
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

// Release unpins the files and empties r.
func (r *Records) Release() {
	for _, seg := range r.segments {
		seg.Release()
	}
	for _, m := range r.retained {
		m.Release()
	}
	clear(r.segments)
	clear(r.retained)
	clear(r.records)
	r.records, r.segments, r.retained, r.bytes, r.err = r.records[:0], r.segments[:0], r.retained[:0], 0, nil
}

func (r *Records) pin(seg *segment.Segment) error {
	if slices.Contains(r.segments, seg) {
		return nil
	}
	if err := seg.Acquire(); err != nil {
		return err
	}
	r.segments = append(r.segments, seg)
	return nil
}

// pinRetained pins the file of retained records that covers a log offset.
func (r *Records) pinRetained(set *held.Set, offset int64) (*held.Mapping, error) {
	for _, m := range slices.Backward(r.retained) {
		if m.From <= offset && offset < m.To {
			return m, nil
		}
	}
	m, err := set.Acquire(offset)
	if err == nil {
		r.retained = append(r.retained, m)
	}
	return m, err
}
