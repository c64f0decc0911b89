package commitlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/sluicemq/sluice/spool/held"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/segment"
)

// Writes to an open file succeed even if its name is gone or leads to another file. So the log looks for its
// records the way a restart would: by name. It compares content, because inode numbers are not stable on every
// file system, and a backup that is copied over a file keeps the file's number.

const (
	// verifyInterval is the least time between the checks of two flushes. It spares only very fast disks a check.
	verifyInterval = time.Millisecond
	// filesPerCheck bounds the older files that one CheckFiles examines.
	filesPerCheck = 64
	// offsetField is the position of a record's log offset.
	offsetField = 28
	noRecord    = -1
)

var errChanged = errors.New("was truncated, overwritten or replaced while in use")

// A verifier checks that a restart would find the log's files and records.
type verifier struct {
	log *Log

	newest   atomic.Int64 // offset of a record of the last write
	verified atomic.Int64 // newest at the last check; an older copy of the file lacks it, even after further writes
	full     fullSegments

	// Only the running flush uses these.
	dueAt int64 // of the next flush's check, in the stallWatch's time
	open  openTail

	// Only CheckFiles uses these.
	nextFile int
	lost     bool
	short    []held.File // already at the start, which has reported them
}

type fullSegment struct {
	blank    int64     // offset of its blank record
	modified time.Time // of the file at the last check
}

// verifyFlush fails if a restart would not find the newest records. Other errors leave the flush valid.
func (v *verifier) verifyFlush() error {
	now := v.log.stall.now()
	if now < v.dueAt {
		return nil
	}
	v.dueAt = now + int64(verifyInterval)
	if newest := v.newest.Load(); v.open.has(v.log.dir, v.verified.Load(), newest) {
		v.verified.Store(newest)
		return nil
	}
	v.open.identify(v.log.dir, v.log.segments.Last())
	err := v.verifyTail()
	if err != nil {
		v.open = openTail{}
	}
	return fileLoss(err)
}

// CheckFiles breaks the log if one of its files is gone or has lost records, and reports whether all are in
// place. It also rejects appends while the disk is read-only or fails. Calls must not overlap.
func (l *Log) CheckFiles() (inPlace bool) {
	if l.verifier.lost {
		return false
	}
	err := l.verifier.verifyFiles()
	switch lost := fileLoss(err); {
	case lost != nil:
		l.verifier.lost = true
		l.breakDown(lost)
	case errors.Is(err, syscall.EROFS), errors.Is(err, syscall.ENOTCONN), errors.Is(err, syscall.ESTALE), IsDeviceError(err):
		_ = l.BackgroundWriteError(err) // the gate reports it
	default:
		l.ProbeDisk()
	}
	return !l.verifier.lost
}

// fileLoss returns err with advice if it proves that a file is lost, and nil otherwise.
func fileLoss(err error) error {
	var path *fs.PathError
	switch {
	case errors.Is(err, segment.ErrDirLost), errors.Is(err, errChanged):
	case errors.As(err, &path) && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)):
		err = fmt.Errorf("%s was deleted, renamed or unmounted while in use", path.Path)
	default:
		return nil
	}
	return fmt.Errorf("%w; stop whatever changes the store's files, put them back if possible, and restart", err)
}

func (v *verifier) verifyFiles() error {
	if err := v.verifyTail(); err != nil {
		return err
	}
	for _, seg := range []*segment.Segment{v.log.segments.Last(), v.log.segments.Next()} {
		if err := v.checkSegment(seg); err != nil {
			return err
		}
	}
	segs, files := v.log.segments.Segments(), v.log.retained.Files()
	for range min(len(segs)+len(files), filesPerCheck) {
		var err error
		v.nextFile = (v.nextFile + 1) % (len(segs) + len(files))
		if v.nextFile < len(segs) {
			err = v.checkSegment(segs[v.nextFile])
		} else {
			err = v.checkRetained(files[v.nextFile-len(segs)])
		}
		if fileLoss(err) != nil { // one bad file does not make a bad disk
			return err
		}
	}
	return nil
}

// verifyTail looks for the newest record, and for the one that was the newest at the last call. It always opens
// the active segment for writing, which also reveals a read-only disk and a lost directory.
func (v *verifier) verifyTail() error {
	offsets, segments := []int64{v.verified.Load(), v.newest.Load()}, v.log.segments
	for _, seg := range slices.Compact([]*segment.Segment{segments.Find(offsets[0]), segments.Find(offsets[1]), segments.Last()}) {
		if err := v.verifyRecords(seg, offsets...); err != nil {
			return err
		}
	}
	v.verified.Store(offsets[1])
	return nil
}

// verifyRecords opens a segment, which may be nil, by its name, and looks for records at those offsets that are in it.
func (v *verifier) verifyRecords(seg *segment.Segment, offsets ...int64) error {
	return v.unlessRetired(seg, func(path string) error {
		f, err := v.log.dir.FS.Open(path)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }() // nothing was written
		for _, at := range offsets {
			if at < seg.Base() || at >= seg.End() || v.log.Repairs.Lacks(at) { // a repair may be overwriting it
				continue
			}
			if lacksRecord(f, seg, at) {
				return fmt.Errorf("%s %w", path, errChanged)
			}
		}
		return nil
	})
}

// lacksRecord reports whether f is known to have no record at a log offset. Readers deal with a device that fails.
func lacksRecord(f segment.File, seg *segment.Segment, at int64) bool {
	head := make([]byte, offsetField+8)
	if _, err := f.ReadAt(head, at-seg.Base()); err != nil && !errors.Is(err, io.EOF) {
		return false
	}
	return !startsRecord(head, seg, at)
}

// startsRecord reports whether head is the start of a record that belongs at a log offset.
func startsRecord(head []byte, seg *segment.Segment, at int64) bool {
	size, offset := binary.BigEndian.Uint32(head), binary.BigEndian.Uint64(head[offsetField:])
	return isBlank(head, seg.End()-at) || size != 0 && offset == uint64(at)
}

// checkSegment checks the length of a segment, which may be nil, and the end of a full one that was modified.
func (v *verifier) checkSegment(seg *segment.Segment) error {
	return v.unlessRetired(seg, func(path string) error {
		info, err := v.statAtLeast(path, v.log.o.SegmentBytes)
		if err != nil {
			return err
		}
		full := v.full.get(seg.Base())
		if full == nil || full.modified.Equal(info.ModTime()) {
			return nil
		}
		full.modified = info.ModTime()
		if err = v.verifyRecords(seg, full.blank); errors.Is(err, errChanged) { // a start does not read old segments
			v.log.dir.RecordDamage(storedir.Repair{From: seg.Base(), To: seg.End(), Cause: "log file was overwritten"})
			v.log.dir.SaveLosses()
		}
		return err
	})
}

// unlessRetired calls check with the path of a segment, and drops its error if retention has taken the file meanwhile.
func (v *verifier) unlessRetired(seg *segment.Segment, check func(path string) error) error {
	if seg == nil {
		return nil
	}
	if err := check(v.log.dir.Path(segmentName(seg.Base()))); err != nil && !seg.Retired() {
		return err
	}
	return nil
}

func (v *verifier) checkRetained(f held.File) error {
	size := f.Size()
	if slices.Contains(v.short, f) {
		size = 0
	}
	_, err := v.statAtLeast(v.log.dir.Path(filepath.Join(held.Dir, f.Name())), size)
	if err != nil && slices.Contains(v.log.retained.Files(), f) { // otherwise compaction has replaced it
		return err
	}
	return nil
}

func (v *verifier) statAtLeast(path string, size int64) (fs.FileInfo, error) {
	info, err := v.log.dir.FS.Stat(path)
	if err == nil && info.Size() < size {
		err = fmt.Errorf("%s %w", path, errChanged)
	}
	return info, err
}

// fullSegments has the segments that this process has ended. It is safe for concurrent use.
type fullSegments struct {
	mu     sync.Mutex
	byBase map[int64]*fullSegment
}

func (s *fullSegments) add(base, blank int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byBase == nil {
		s.byBase = map[int64]*fullSegment{}
	}
	s.byBase[base] = &fullSegment{blank: blank}
}

func (s *fullSegments) get(base int64) *fullSegment {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byBase[base]
}

func (s *fullSegments) remove(base int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byBase, base)
}
