package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
)

// Options say where a Sequence lives.
type Options struct {
	FS FS
	// Dir holds the log files; SpareDir, on the same file system, holds at
	// most one retired file that waits to be used again.
	Dir, SpareDir string
	// Size is the length of every file, a multiple of 4096.
	Size int64
	// MapLimit is how many segments may stay mapped while nobody reads them;
	// 0 stands for as many as the address space allows.
	MapLimit int
}

// A Sequence is the ordered set of segments of one log. Readers use the list
// that Segments returns without a lock; everything that changes the set takes
// the sequence's lock.
//
// A file is always in one of these places, and a power cut between any two
// steps leaves it in one of them:
//
//	Dir/<base>        part of the log; or, beyond the last one with a record
//	                  in it, ready to become part of it
//	SpareDir/<base>   retired; its content means nothing
type Sequence struct {
	fs            FS
	dir, spareDir string
	size          int64
	mapLimit      int
	zeros         []byte

	list atomic.Pointer[[]*Segment] // ascending, no gaps; the last is written to

	quota atomic.Int64 // see SetQuota; 0 for none
	dense atomic.Bool  // the file system allocates a new file in full

	mu     sync.Mutex
	next   *Segment      // ready to follow the last of list, or nil
	spare  retiredFile   // one that nobody reads any more; its path is "" for none
	doomed []retiredFile // further ones, to be deleted by Reap
	pinned []*Segment    // retired segments that somebody still reads

	mappedBytes int64 // of all mappings, also those that only readers hold
	mapped      int   // segments that the sequence itself keeps mapped
	closed      bool
}

// A retiredFile is a file in the spare directory.
type retiredFile struct {
	path      string
	allocated int64
}

// Segments returns the segments in order. The slice must not be changed.
func (q *Sequence) Segments() []*Segment { return *q.list.Load() }

// Size is the length of every segment in bytes.
func (q *Sequence) Size() int64 { return q.size }

// Last is the segment that is written to.
func (q *Sequence) Last() *Segment {
	l := q.Segments()
	return l[len(l)-1]
}

// Base is the log offset of the first byte that is kept.
func (q *Sequence) Base() int64 { return q.Segments()[0].base }

// Find returns the segment that holds the byte at offset, or nil.
func (q *Sequence) Find(offset int64) *Segment {
	l := q.Segments()
	if offset < l[0].base {
		return nil
	}
	i := (offset - l[0].base) / q.size
	if i >= int64(len(l)) {
		return nil
	}
	return l[i]
}

// Files is the number of files that take disk space: the log's, the one made
// ready, and retired ones.
func (q *Sequence) Files() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := len(q.Segments()) + len(q.doomed) + len(q.pinned)
	if q.next != nil {
		n++
	}
	if q.spare.path != "" {
		n++
	}
	return n
}

// Ready reports whether Advance has a segment to go to.
func (q *Sequence) Ready() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.next != nil
}

// Next is the segment made ready, or nil.
func (q *Sequence) Next() *Segment {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.next
}

// Prepare makes the segment after the last one ready, if it is not, from the
// retired file when there is one. reuseOnly leaves it at that: no new file is
// made, and the result says whether one is ready.
func (q *Sequence) Prepare(reuseOnly bool) (bool, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.prepareLocked(reuseOnly)
}

func (q *Sequence) prepareLocked(reuseOnly bool) (bool, error) {
	if q.next != nil {
		return true, nil
	}
	base := q.Last().End()
	var failed error
	if q.Quota() < q.size {
		q.dropSpareLocked()
	}
	if q.spare.path != "" {
		if q.next, failed = q.recycleLocked(base); failed == nil {
			return true, nil
		}
	}
	if reuseOnly {
		return false, nil
	}
	// A retired file that cannot be used again is no reason not to go on.
	s, err := q.create(base)
	if err != nil {
		return false, fmt.Errorf("prepare segment %s: %w", FileName(base), errors.Join(err, failed))
	}
	q.next = s
	return true, nil
}

// create makes a new sparse file: it reads as zeros, so from its first moment
// on it is a segment without records. Its name and its length are durable with the
// segment's first Sync, so that nobody who appends waits for a directory.
func (q *Sequence) create(base int64) (*Segment, error) {
	path := filepath.Join(q.dir, FileName(base))
	f, err := q.fs.Create(path)
	if errors.Is(err, fs.ErrExist) { // what is left of a try that failed
		if err = q.fs.Remove(path); err == nil {
			f, err = q.fs.Create(path)
		}
	}
	if err != nil {
		return nil, err
	}
	if err := f.Truncate(q.size); err != nil {
		return nil, errors.Join(err, f.Close(), q.fs.Remove(path))
	}
	s := q.newSegment(base, f)
	if n, err := f.Allocated(); err == nil && n >= q.size {
		q.dense.Store(true)
		s.allocated.Store(q.size)
	}
	s.unsyncedDirs = []string{q.dir}
	return s, nil
}

func (q *Sequence) newSegment(base int64, f File) *Segment {
	s := &Segment{seq: q, base: base, name: filepath.Join(q.dir, FileName(base)), file: f}
	s.fill.ended.L = &s.fill.mu
	return s
}

// recycleLocked turns the retired file into the segment at base, durably with its
// first Sync. The first record is overwritten, so that the file looks unused; nothing
// else in it can be taken for a record of the new place either, because every record
// states its own offset. A file with which any of that fails is given up.
func (q *Sequence) recycleLocked(base int64) (*Segment, error) {
	at, allocated := q.spare.path, q.spare.allocated
	q.spare = retiredFile{}
	f, err := q.fs.Open(at)
	if err != nil {
		return nil, errors.Join(err, q.fs.Remove(at))
	}
	var zero [8]byte
	_, err = f.WriteAt(zero[:], 0)
	if err == nil {
		err = q.fs.Rename(at, filepath.Join(q.dir, FileName(base)))
	}
	if err != nil {
		return nil, fmt.Errorf("recycle %s: %w", at, errors.Join(err, f.Close(), q.fs.Remove(at)))
	}
	s := q.newSegment(base, f)
	s.unsyncedDirs = []string{q.dir, q.spareDir}
	s.allocated.Store(allocated)
	s.fill.done.Store(true)
	return s, nil
}

// Advance appends the segment made ready to the list, making one ready first
// when there is none, and returns it.
func (q *Sequence) Advance() (*Segment, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return nil, ErrRetired
	}
	if _, err := q.prepareLocked(false); err != nil {
		return nil, err
	}
	old := q.Segments()
	list := append(old[:len(old):len(old)], q.next)
	q.list.Store(&list)
	s := q.next
	q.next = nil
	return s, nil
}

// RetireFirst takes the first segment out of the log. Once nobody reads it, its file
// waits to be used again, or for Reap to delete it when one waits already. The last
// segment cannot retire.
func (q *Sequence) RetireFirst() error {
	s, err := q.takeFirst()
	if err != nil {
		return err
	}
	// The lock is free meanwhile: whoever appends needs it to go to the next segment.
	err = errors.Join(q.fs.SyncDir(q.spareDir), q.fs.SyncDir(q.dir))
	q.mu.Lock()
	defer q.mu.Unlock()
	s.leaving = false
	if s.refs.Load() == 0 {
		q.idleLocked(s)
	}
	return err
}

// takeFirst takes the first segment out of the log and gives its file the name of a
// retired one. It is not used again before that name is durable.
func (q *Sequence) takeFirst() (*Segment, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	list := q.Segments()
	if len(list) < 2 {
		return nil, errors.New("retire: the segment being written to stays")
	}
	s := list[0]
	if err := s.Seal(); err != nil {
		return nil, fmt.Errorf("retire %s: %w", s.name, err)
	}
	spare := filepath.Join(q.spareDir, FileName(s.base))
	if err := q.fs.Rename(s.name, spare); err != nil {
		return nil, fmt.Errorf("retire %s: %w", s.name, err)
	}
	s.name, s.leaving = spare, true
	rest := list[1:len(list):len(list)]
	q.list.Store(&rest)
	q.dropLocked(s)
	return s, nil
}

// reapBytes is how much of a file is given back to the file system at a time: to
// free a large one at once holds up the flushes of the others.
const reapBytes = 64 << 20

// Reap deletes the retired files that nobody reads and that nobody needs. It may
// take a while, and holds up nobody meanwhile.
func (q *Sequence) Reap() error {
	for {
		q.mu.Lock()
		if len(q.doomed) == 0 {
			q.mu.Unlock()
			return nil
		}
		path := q.doomed[0].path
		q.mu.Unlock()
		if err := q.removeInSlices(path); err != nil {
			return err
		}
		q.mu.Lock()
		q.doomed = slices.DeleteFunc(q.doomed, func(f retiredFile) bool { return f.path == path })
		q.mu.Unlock()
	}
}

func (q *Sequence) removeInSlices(path string) error {
	f, err := q.fs.Open(path)
	if err == nil {
		for size := q.size - reapBytes; size > 0 && err == nil; size -= reapBytes {
			err = f.Truncate(size)
		}
		err = errors.Join(err, f.Close())
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("delete %s: %w", path, err)
	}
	if err := q.fs.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// DropSpare gives up the retired file that waits to be used again, if any: Reap
// deletes it.
func (q *Sequence) DropSpare() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.dropSpareLocked()
}

func (q *Sequence) dropSpareLocked() {
	if q.spare.path != "" {
		q.doomed, q.spare = append(q.doomed, q.spare), retiredFile{}
	}
}

// dropLocked marks a segment retired and lets go of its mapping.
func (q *Sequence) dropLocked(s *Segment) {
	s.retired = true
	q.pinned = append(q.pinned, s)
	switch {
	case s.mapped:
		q.unkeepLocked(s)
	case s.refs.Load() == 0:
		q.idleLocked(s)
	}
}

// Close closes every file and lets go of all mappings. Readers that hold a
// segment may go on until they release it; no new one can be acquired.
func (q *Sequence) Close() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return nil
	}
	q.closed = true
	list := q.Segments()
	if q.next != nil {
		list = append(list[:len(list):len(list)], q.next)
	}
	var errs []error
	for _, s := range list {
		errs = append(errs, s.close(false))
		if s.mapped {
			q.unkeepLocked(s)
		}
	}
	return errors.Join(errs...)
}
