// Package offline reads the files of a stopped store, ours or that of Apache
// RocketMQ's broker, and changes nothing: it recovers nothing, leaves no marker
// and needs no right to write. A copied card or a read-only medium will do.
//
//	<dir>/lock                                      locked while a process uses the store
//	<dir>/abort                                     there after a crash, and in a slave's store
//	<dir>/checkpoint                                up to where log and queues are on disk
//	<dir>/cursors.*, deleted.*, losses.json, format.json   ours only
//	<dir>/commitlog/<offset of its first byte>      records, one behind the other
//	<dir>/held/                                     older records that cursors hold, see package held
//	<dir>/consumequeue/<topic>/<queue>/<position>   units of 20 bytes, see Unit
//	<dir>/queues/                                   or those of all queues, see package pack
//	<dir>/quarantine/                               bytes that were found damaged
package offline

import (
	"errors"
	"fmt"
	"io/fs"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strconv"

	"github.com/edsrzf/mmap-go"
	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/internal/storage/apachestore"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/pack"
	"github.com/sluicemq/sluice/spool/segment"
)

var (
	// ErrNotAStore tells a wrong directory from a damaged store.
	ErrNotAStore = errors.New("is no store: it has no directory commitlog; a data directory has its stores in broker and sidecar")
	// ErrInUse tells that a process has the store open.
	ErrInUse = errors.New("is in use by a running process; stop it first")
)

// A Store is a stopped store, open for reading. It is not safe for concurrent
// use.
type Store struct {
	dir      string
	lock     *os.File // nil where there is none
	segments []*file  // of the log, ascending
	size     int64    // of a whole segment
	strays   []Damage // the files that a start would move to quarantine
	held     heldFiles
	saved    checkpoint.State
	check    Checkpoint // the exported part of saved
	kept     int        // segments that stay mapped though nobody reads them

	packed       []*Queue // once they were asked for
	packedReader *pack.Reader
}

// A file is one of a numbered sequence.
type file struct {
	path       string
	base, size int64

	data []byte // while mapped
	refs int
}

func (f *file) end() int64 { return f.base + f.size }

// maxKept is how many segments stay mapped until Close. The address space of a
// 32-bit machine has no room for more than the one that is read.
const maxKept = 64

// Open opens the store in dir. It fails with ErrInUse while a process has it
// open, and keeps one from opening it until Close, as far as the medium lets it.
func Open(dir string) (*Store, error) {
	if err := apachestore.CheckReadable(segment.OS(), dir); err != nil {
		return nil, fmt.Errorf("%s: %w", dir, err)
	}
	if _, err := os.Stat(filepath.Join(dir, "commitlog")); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s %w", dir, ErrNotAStore)
	}
	s := &Store{dir: dir}
	err := s.takeLock()
	if err == nil {
		// Damage of the file is for verify to find.
		if _, err = segment.CheckFormat(segment.OS(), dir); !errors.Is(err, segment.ErrFormat) {
			err = nil
		}
	}
	if err == nil {
		s.segments, err = numbered(s.path("commitlog"))
	}
	if err == nil {
		err = s.loadHeld()
	}
	if err == nil {
		err = s.readCheckpoint()
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	s.applyLayout()
	return s, nil
}

// Close lets go of the store.
func (s *Store) Close() {
	for _, f := range slices.Concat(s.segments, s.held.files) {
		f.unmap()
	}
	if s.packedReader != nil {
		_ = s.packedReader.Close()
	}
	if s.lock != nil {
		_ = s.lock.Close()
	}
}

// Dir is the store's directory.
func (s *Store) Dir() string { return s.dir }

func (s *Store) path(name string) string { return filepath.Join(s.dir, name) }

// takeLock takes a read lock where a running process holds a write lock, so
// that neither starts while the other is there. A medium that knows no locks
// has no process to keep out.
func (s *Store) takeLock() error {
	f, err := os.Open(s.path("lock"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	err = shareLock(f)
	switch {
	case err == nil, errors.Is(err, unix.ENOLCK), errors.Is(err, unix.ENOTSUP), errors.Is(err, unix.ENOSYS):
		s.lock = f
		return nil
	case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EACCES):
		err = fmt.Errorf("%s %w", s.dir, ErrInUse)
	default:
		err = fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	return errors.Join(err, f.Close())
}

// StoppedInOrder reports whether the last process shut down cleanly. A replica's store can be Crashed even so.
func (s *Store) StoppedInOrder() bool {
	if !s.Crashed() {
		return true
	}
	last, _ := s.lastRun() // without the lock file, the marker decides
	return !last.Foreign && storedir.IsPaused(segment.OS(), s.dir)
}

// Crashed tells whether the next start recovers as after a crash. It always does on a slave, whose cursors and
// queues may be ahead of its log or behind it.
func (s *Store) Crashed() bool {
	_, err := os.Stat(s.path("abort"))
	return err == nil
}

// lastRun describes the process that had the store last.
func (s *Store) lastRun() (storedir.LastRun, error) {
	text, err := os.ReadFile(s.path("lock"))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	last, _ := storedir.ReadLastRun(segment.OS(), s.dir, string(text)) // an unreadable marker must not prevent an export
	return last, err
}

// Begin is the log offset of the log's first byte. Held records are before it.
func (s *Store) Begin() int64 {
	if len(s.segments) == 0 {
		return 0
	}
	return s.segments[0].base
}

// Segments is the number of log files.
func (s *Store) Segments() int { return len(s.segments) }

// Bytes is the size of the log's files together, unused room included.
func (s *Store) Bytes() (n int64) {
	for _, f := range s.segments {
		n += f.size
	}
	return n
}

// numbered lists the files of a directory whose names are 20 digits, in their
// order.
func numbered(dir string) ([]*file, error) {
	bases, err := segment.Bases(readOnly{}, dir)
	if err != nil {
		return nil, err
	}
	var files []*file
	for _, base := range bases {
		path := filepath.Join(dir, segment.FileName(base))
		info, err := os.Stat(path)
		if err != nil {
			return nil, err
		}
		files = append(files, &file{path: path, base: base, size: info.Size()})
	}
	return files, nil
}

// readOnly is as much of a file system as listing takes.
type readOnly struct{ segment.FS }

func (readOnly) ReadDir(dir string) ([]fs.DirEntry, error) { return os.ReadDir(dir) }

// applyLayout sets the segment size, and leaves out the files that a start would.
func (s *Store) applyLayout() {
	lengths := make(map[int64]int64, len(s.segments))
	for _, f := range s.segments {
		lengths[f.base] = f.size
	}
	layout := commitlog.FindLayout(lengths, s.saved.Slot, 0)
	s.size = layout.SegmentBytes
	for _, stray := range layout.Strays {
		s.strays = append(s.strays, Damage{stray.Base, stray.Base + lengths[stray.Base], stray.Cause})
		s.segments = slices.DeleteFunc(s.segments, func(f *file) bool { return f.base == stray.Base })
	}
}

// Sizes are those that the store was made with: bytes of a log file, and units of
// a queue file. One that is not known, or cannot be, is 0.
func (s *Store) Sizes() (segmentBytes int64, entries int) {
	if s.size%4096 == 0 {
		segmentBytes = s.size
	}
	if slot := s.saved.Slot; slot != nil && slot.FileEntries > 0 { // a stop may have shortened the files
		return segmentBytes, int(slot.FileEntries)
	}
	queues, err := s.Queues()
	if err != nil {
		return segmentBytes, 0
	}
	for _, q := range queues {
		if len(q.files) > 0 && q.files[0].size%unitSize == 0 {
			return segmentBytes, int(q.files[0].size / unitSize)
		}
	}
	return segmentBytes, 0
}

// segEnd is the log offset where the segment in f must end. What is behind it in
// a file that is too long is no part of the log.
func (s *Store) segEnd(f *file) int64 {
	if s.size == 0 {
		return f.end()
	}
	return f.base + s.size
}

// find is the index of the log file that holds, or ought to hold, an offset;
// -1 before the first one.
func (s *Store) find(offset int64) int {
	return sort.Search(len(s.segments), func(i int) bool { return s.segments[i].base > offset }) - 1
}

// acquire maps a log file until release.
func (s *Store) acquire(f *file) (data []byte, err error) {
	if f.data == nil {
		if f.data, err = mapFile(f.path, f.size); err != nil {
			return nil, err
		}
	}
	f.refs++
	return f.data, nil
}

func (s *Store) release(f *file) {
	f.refs--
	if f.refs > 0 {
		return
	}
	if s.kept < maxKept && bits.UintSize == 64 {
		s.kept++
		f.refs++ // the store's own
		return
	}
	f.unmap()
}

func (f *file) unmap() {
	if len(f.data) > 0 {
		m := mmap.MMap(f.data)
		_ = m.Unmap() // nothing is left to do for a range that cannot be unmapped
	}
	f.data = nil
}

// mapFile maps a file for reading; an empty one has no bytes.
func mapFile(path string, size int64) ([]byte, error) {
	if size == 0 {
		return []byte{}, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	m, err := mmap.MapRegion(f, int(size), mmap.RDONLY, 0, 0)
	if err != nil {
		return nil, fmt.Errorf("map %s: %w", path, err)
	}
	return m, nil
}

// queueID reads the name of a queue's directory.
func queueID(name string) (int32, bool) {
	id, err := strconv.ParseInt(name, 10, 32)
	return int32(id), err == nil && id >= 0
}
