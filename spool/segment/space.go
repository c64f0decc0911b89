package segment

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"
)

// All files of a log have the same length, but they are sparse. A log with little space ends its
// segments early, so that it takes and frees space in smaller steps. This file has the accounting.

// Quota is the number of bytes that a segment may hold: Size, unless SetQuota has lowered it.
func (q *Sequence) Quota() int64 {
	if quota := q.quota.Load(); quota > 0 && !q.dense.Load() {
		return quota
	}
	return q.size
}

// SetQuota limits segments to n bytes, a multiple of 4096. The writer enforces the limit. The
// sequence fills no blocks beyond it, and reuses no retired file meanwhile. A quota below Size is
// rounded down to half of Size at most. It has no effect on a file system without sparse files.
func (q *Sequence) SetQuota(n int64) {
	if n < q.size {
		n = min(n, q.size/2) &^ (pageSize - 1)
	}
	q.quota.Store(min(n, q.size))
}

// Allocated estimates the disk space of the segment's file, without a system call.
func (s *Segment) Allocated() int64 { return s.allocated.Load() }

// Bytes is what the segment counts towards a size limit: its length, or its disk space if it
// was ended early. The last segment counts with at least the quota, which it may still fill.
func (s *Segment) Bytes() int64 {
	n := s.seq.charge(s.Allocated())
	if s.base >= s.seq.Last().base {
		return max(n, s.seq.Quota())
	}
	return n
}

// charge rounds the disk space of a file that is clearly more than half full up to its length.
func (q *Sequence) charge(allocated int64) int64 {
	if allocated > q.size/2+q.size/16 {
		return q.size
	}
	return allocated
}

// Usage is the space of all files of a Sequence: the log's, the prepared one and retired ones.
type Usage struct {
	Allocated int64 // disk space
	Bytes     int64 // what counts towards a size limit, see Segment.Bytes
	Pinned    int64 // the part of Bytes in retired files that are still being read
}

// Usage returns the space that the files take.
func (q *Sequence) Usage() Usage {
	q.mu.Lock()
	defer q.mu.Unlock()
	var u Usage
	add := func(allocated, bytes int64) { u.Allocated, u.Bytes = u.Allocated+allocated, u.Bytes+bytes }
	for _, s := range q.Segments() {
		add(s.Allocated(), s.Bytes())
	}
	if q.next != nil {
		add(q.next.Allocated(), q.next.Bytes())
	}
	for _, s := range q.pinned {
		add(s.Allocated(), q.charge(s.Allocated()))
		u.Pinned += q.charge(s.Allocated())
	}
	for _, f := range q.doomed {
		add(f.allocated, q.charge(f.allocated))
	}
	if q.spare.path != "" {
		add(q.spare.allocated, max(q.charge(q.spare.allocated), q.Quota()))
	}
	return u
}

// DropNext retires the prepared segment, if there is one, together with the spare file. Reap
// deletes them. The prepared file has no records, so a power cut may leave it in either directory.
func (q *Sequence) DropNext() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	s := q.next
	if s == nil || q.closed {
		return nil
	}
	retired := filepath.Join(q.spareDir, FileName(s.base))
	if err := q.fs.Rename(s.name, retired); err != nil {
		return fmt.Errorf("cannot retire prepared segment %s: %w", s.name, err)
	}
	s.name, q.next = retired, nil
	err := s.Seal()
	q.dropLocked(s)
	q.dropSpareLocked()
	return err
}

// FreeRest reports whether a segment whose content ends at a log offset is a short one, and then gives
// the disk space after that offset back, if the file system can. Only the writer calls it.
func (s *Segment) FreeRest(end int64) (short bool) {
	used := (end - s.base + pageSize - 1) &^ (pageSize - 1)
	if s.seq.charge(used) == s.seq.size {
		return false
	}
	s.fileMu.RLock()
	defer s.fileMu.RUnlock()
	s.fill.reserve(used, s.seq.size, s.seq.size) // ends the filling
	if s.file != nil && s.Allocated() > used && s.file.PunchHole(used, s.seq.size-used) == nil {
		s.allocated.Store(used)
	}
	return true
}

// noteWritten raises the estimate of the disk space to a position in the file.
func (s *Segment) noteWritten(end int64) {
	end = min((end+pageSize-1)&^(pageSize-1), s.seq.size)
	for was := s.allocated.Load(); was < end && !s.allocated.CompareAndSwap(was, end); {
		was = s.allocated.Load()
	}
}

// allocatedBytes returns the disk space of a file, or its length if that is less or all that is known.
func allocatedBytes(fi fs.FileInfo) int64 {
	if st, ok := fi.Sys().(*syscall.Stat_t); ok {
		return min(st.Blocks*512, fi.Size()) // st_blocks counts 512-byte units
	}
	return fi.Size()
}
