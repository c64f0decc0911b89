package commitlog

import (
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// A log keeps the file size that it was created with. If that is too large for the disk or the size
// limit, retention sets a quota for each segment, and the segment ends there with the usual blank
// record. The rest of its file stays a hole. The quota is not stored: recovery and other programs see
// ordinary segments, and a power cut leaves what it leaves of any roll.

// WantedSegmentBytes returns the segment size that a new log would get with these options.
func (l *Log) WantedSegmentBytes() int64 { return l.wantedSegmentBytes }

// EndSegmentIf ends the active segment if due reports true for it, whatever Space says: the new file is
// sparse. It does nothing while the log rejects appends, or in a follower, whose leader decides that.
func (l *Log) EndSegmentIf(due func(active *segment.Segment) bool) (err error) {
	l.PauseAppends(func() {
		if l.o.Role == Follower || l.gate.Err() != nil || !due(l.writer.segment) {
			return
		}
		// Only a new file shows that the file system has no sparse files, which cancels the quota.
		if _, err = l.segments.Prepare(false); err == nil && due(l.writer.segment) {
			err = l.writer.endSegment()
			l.writer.notifyAppended()
		}
	})
	return err
}

// RecordBytes estimates the bytes of records between two offsets. Unlike their difference, it leaves
// out deleted segments and the holes of segments that ended early.
func (l *Log) RecordBytes(from, to int64) (n int64) {
	for seg := l.segments.Find(max(from, l.Base())); seg != nil && seg.Base() < to; seg = l.segments.Find(seg.End()) {
		n += max(min(to, seg.Base()+seg.Bytes())-max(from, seg.Base()), 0)
	}
	return n
}

// CompressedBytes returns the bytes of records in the compressed files.
func (l *Log) CompressedBytes() (n int64) {
	for _, f := range l.retained.Files() {
		if f.Compressed > 0 {
			n += f.Bytes
		}
	}
	return n
}

// recordsEnd follows the records of an acquired segment from the boundary from. It returns the offset
// after the blank record's header if there is one before to, and otherwise to. The hole that may follow
// has up to 1 GiB, which a write would allocate, and on tmpfs even a read.
func recordsEnd(seg *segment.Segment, from, to int64) int64 {
	for from < to {
		rest := seg.Data()[from-seg.Base():]
		if isBlank(rest, int64(len(rest))) {
			return min(from+markerLen, to)
		}
		size, _ := record.Head(rest)
		if size <= 0 {
			break
		}
		from += int64(size)
	}
	return to
}
