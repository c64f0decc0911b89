package commitlog

import (
	"errors"
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/segment"
)

// A truncation spans two opens. Its steps, and what a power cut after each leaves:
//
//	BeginTruncation  tail copied into quarantine      the whole log
//	                 intent saved in the checkpoint   every Open repeats the steps below
//	Open             later segments deleted
//	                 rest of the segment zeroed
//	recovery         queues, cursors and index cut
//	                 next checkpoint saved            the truncated log; the intent is void
//
// Nothing can be appended until the intent is void, so repeating the steps is always safe.

// BeginTruncation records that the next Open must cut the log at offset. The log must be flushed and
// have a saved checkpoint, and must be closed afterwards without another checkpoint.
func (l *Log) BeginTruncation(offset int64) error {
	end := l.End()
	if first := l.CompleteFrom(); offset < first {
		return fmt.Errorf("the log starts at %d: %w", first, ErrNoBoundary)
	}
	if !l.Reader.IsBoundary(offset) {
		return fmt.Errorf("the log ends at %d: %w", end, ErrNoBoundary)
	}
	for _, seg := range l.segments.Segments() {
		from, to := max(offset, seg.Base()), min(end, seg.End())
		if from >= to {
			continue
		}
		file, err := l.dir.UnusedQuarantineName("truncated-" + segment.FileName(from))
		if err == nil {
			err = withData(seg, func([]byte) error { to = recordsEnd(seg, from, to); return nil })
		}
		if err == nil {
			_, err = l.copyOut(seg, from, to, file)
		}
		if err != nil {
			return fmt.Errorf("cannot copy the tail into quarantine: %w", err)
		}
	}
	l.logger.Warn("truncating the log; the tail is copied into quarantine", "offset", offset, "end", end)
	return l.checkpoint.BeginTruncation(offset, end)
}

// eraseTail durably removes every byte of the truncated records. Later segments are deleted rather than
// recycled, because their records would be valid again at the same offsets.
func (ld *loader) eraseTail(t checkpoint.Truncation, segmentBytes int64) error {
	fsys := ld.log.dir.FS
	bases, err := segment.Bases(fsys, ld.log.dir.Path(DirName))
	if err != nil {
		return err
	}
	for _, base := range slices.Backward(bases) {
		path := ld.log.dir.Path(segmentName(base))
		if base > t.Offset {
			err = fsys.Remove(path)
		} else if base+segmentBytes > t.Offset {
			err = zeroRange(fsys, path, t.Offset-base, min(t.End-base, segmentBytes))
		}
		if err != nil {
			return fmt.Errorf("cannot truncate the log at %d: %w", t.Offset, err)
		}
	}
	return fsys.SyncDir(ld.log.dir.Path(DirName))
}

// zeroRange durably zeroes the bytes [from, to) of a file. It leaves the sparse end of the file unallocated.
func zeroRange(fsys segment.FS, path string, from, to int64) error {
	f, err := fsys.Open(path)
	if err != nil {
		return err
	}
	if err = storedir.WriteZeros(f, from, storedir.StorageEnd(f, from, to)); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
