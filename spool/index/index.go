package index

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/sluicemq/sluice/spool/segment"
)

// Options say where an Index lives.
type Options struct {
	FS segment.FS
	// Dir holds the files; it is made with the first one.
	Dir string
	// Geometry of every file.
	Geometry Geometry
	// SetAside moves a file that makes no sense out of Dir.
	SetAside func(path string) error
	// Now names new files.
	Now    func() time.Time
	Logger *slog.Logger
}

// An Index is the index files of a store, oldest first. One goroutine adds; the
// other methods may be called concurrently.
type Index struct {
	o Options

	mu    sync.Mutex
	files []*file
	// grows tells that the last file is open.
	grows bool
	// again is the log offset from which entries are missing since a sync
	// failed, -1 for none.
	again int64
	// begin is the log offset before which no entry is needed.
	begin int64
}

// Open finds the files in o.Dir. One that makes no sense is set aside, together
// with all newer ones: what they held is added again. Before the first Add or
// Query, Recover must be called.
func Open(o Options) (*Index, error) {
	if err := o.Geometry.check(); err != nil {
		return nil, err
	}
	x := &Index{o: o, again: -1}
	entries, err := o.FS.ReadDir(o.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return x, nil
	}
	if err != nil {
		return nil, err
	}
	var aside error
	for _, e := range entries {
		if !isName(e.Name()) || e.IsDir() {
			continue
		}
		f := &file{path: filepath.Join(o.Dir, e.Name())}
		if aside == nil {
			aside = x.readHead(f)
		}
		if aside != nil {
			o.Logger.Error("cannot use an index file; moving it to quarantine and rebuilding its entries", "file", f.path, "err", aside)
			if err := o.SetAside(f.path); err != nil {
				return nil, err
			}
			continue
		}
		x.files = append(x.files, f)
	}
	return x, nil
}

func (x *Index) readHead(f *file) error {
	h, err := x.o.FS.Open(f.path)
	if err != nil {
		return err
	}
	defer h.Close()
	if size, err := h.Size(); err != nil || size != x.o.Geometry.Size() {
		return errors.Join(err, fmt.Errorf("%d bytes, want %d", size, x.o.Geometry.Size()))
	}
	var b [headerLen]byte
	if _, err := h.ReadAt(b[:], 0); err != nil {
		return err
	}
	f.h = decodeHeader(b[:])
	if err := f.h.check(x.o.Geometry); err != nil {
		return err
	}
	f.written = f.h.next
	if n := len(x.files); n > 0 && f.h.next > 1 && f.h.beginOffset < x.files[n-1].h.endOffset {
		return fmt.Errorf("begins at log offset %d, the file before it ends at %d", f.h.beginOffset, x.files[n-1].h.endOffset)
	}
	return nil
}

// Recover makes the index one of the log [begin, end) and tells from which log
// offset on records have to be added, at most end: -1 when nothing is known and
// the whole log has to be. clean says that the files were closed properly.
// Files behind the store time sealed, ms, are set aside when it is not negative.
func (x *Index) Recover(clean bool, begin, end, sealed int64) (last int64, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for n := len(x.files); n > 0; n = len(x.files) {
		f := x.files[n-1]
		stale := n > 1 && x.files[n-2].h.endOffset >= end
		switch empty := f.h.next == 1; {
		case empty && (stale || sealed >= 0):
			err = x.o.FS.Remove(f.path)
		case !empty && (f.h.beginOffset >= end || sealed >= 0 && f.h.endTime > sealed):
			err = x.o.SetAside(f.path)
		default:
			return x.recoverLastLocked(clean, begin, end)
		}
		if err != nil {
			return 0, err
		}
		x.files = x.files[:n-1]
	}
	return -1, nil
}

func (x *Index) recoverLastLocked(clean bool, begin, end int64) (last int64, err error) {
	f := x.files[len(x.files)-1]
	if err := x.openLast(); err != nil {
		return 0, err
	}
	if !clean || f.h.endOffset >= end {
		if err := f.rebuild(x.o.Geometry, end); err != nil {
			return 0, fmt.Errorf("recover index file %s: %w", f.path, err)
		}
	}
	x.removeLocked(begin)
	return x.lastLocked(), nil
}

func (x *Index) lastLocked() int64 {
	for i := len(x.files) - 1; i >= 0; i-- {
		if x.files[i].h.next > 1 {
			return x.files[i].h.endOffset
		}
	}
	return -1
}

func (x *Index) openLast() error {
	f := x.files[len(x.files)-1]
	h, err := x.o.FS.Open(f.path)
	if err != nil {
		return err
	}
	f.handle, x.grows = h, true
	return nil
}

// Add notes the hashes of the record at a log offset, stored at ms. Offsets must
// not fall. After an error nothing of the record is noted.
func (x *Index) Add(offset, ms int64, hashes []int32) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.addLocked(offset, ms, hashes)
}

// AddAll is Add for the records 0 to n-1, at less cost. It passes over those without hashes, and returns
// how many records it has completed. record must not use x.
func (x *Index) AddAll(n int, record func(i int) (offset, ms int64, hashes []int32)) (done int, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for ; done < n; done++ {
		offset, ms, hashes := record(done)
		if len(hashes) > 0 {
			err = x.addLocked(offset, ms, hashes)
		}
		if err != nil {
			break
		}
	}
	return done, err
}

func (x *Index) addLocked(offset, ms int64, hashes []int32) error {
	g := x.o.Geometry
	hashes = hashes[:min(len(hashes), g.Entries-1)]
	f, err := x.roomLocked(len(hashes))
	if err != nil {
		return err
	}
	if len(f.pending) >= maxPending*entryLen {
		if err := f.writeEntries(g); err != nil {
			return fmt.Errorf("write index file %s: %w", f.path, err)
		}
	}
	type place struct {
		chunk *chunk
		slot  *int32
	}
	places := make([]place, 0, 4)
	for _, h := range hashes { // so that the adding below cannot fail half way
		c, slot, err := f.slot(g, h)
		if err != nil {
			return fmt.Errorf("read index file %s: %w", f.path, err)
		}
		places = append(places, place{c, slot})
	}
	for i, at := range places {
		at.chunk.dirty = true
		f.add(at.slot, hashes[i], offset, ms)
	}
	return nil
}

// roomLocked returns the file that takes n further entries.
func (x *Index) roomLocked(n int) (*file, error) {
	if !x.grows {
		return x.createLocked()
	}
	f := x.files[len(x.files)-1]
	if int(f.h.next)+n <= x.o.Geometry.Entries && !x.outlivedLocked(f) {
		return f, nil
	}
	if err := x.sealLocked(f); err != nil {
		return nil, err
	}
	return x.createLocked()
}

// outlivedLocked reports whether a file should end early because it has entries of deleted records, which only go with
// the whole file. Its entries must outweigh the slots of another file. Files for RocketMQ's broker are always filled.
func (x *Index) outlivedLocked(f *file) bool {
	g := x.o.Geometry
	return g != RocketMQ && f.h.beginOffset < x.begin && int(f.h.next)-1 > g.Slots/(entryLen/slotLen)
}

// sealLocked makes the last file durable as a whole and closes it.
func (x *Index) sealLocked(f *file) error {
	err := f.writeEntries(x.o.Geometry)
	if err == nil {
		err = f.writeSlots(x.o.Geometry)
	}
	if err == nil {
		err = f.sync(x.o.Geometry)
	}
	if err != nil {
		return x.failedLocked(f, err)
	}
	x.grows = false
	err = f.handle.Close()
	f.handle, f.chunks, f.pending, f.stale = nil, nil, nil, false
	return err
}

func (x *Index) createLocked() (*file, error) {
	if err := x.o.FS.MkdirAll(x.o.Dir); err != nil {
		return nil, err
	}
	name := nameOf(x.o.Now())
	if n := len(x.files); n > 0 {
		if last := filepath.Base(x.files[n-1].path); name <= last {
			name = following(last)
		}
	}
	f := &file{path: filepath.Join(x.o.Dir, name), h: header{next: 1}, written: 1, stale: true} // its slots need not be read
	h, err := x.o.FS.Create(f.path)
	if err != nil {
		return nil, err
	}
	if err := h.Truncate(x.o.Geometry.Size()); err != nil {
		return nil, errors.Join(err, h.Close(), x.o.FS.Remove(f.path))
	}
	if err := x.o.FS.SyncDir(x.o.Dir); err != nil {
		return nil, errors.Join(err, h.Close(), x.o.FS.Remove(f.path))
	}
	f.handle = h
	x.files, x.grows = append(x.files, f), true
	return f, nil
}

// following is the least name above another one.
func following(name string) string {
	b := []byte(name)
	for i := len(b) - 1; i >= 0; i-- {
		if b[i]++; b[i] <= '9' {
			break
		}
		b[i] = '0'
	}
	return string(b)
}

// Sync makes everything added so far durable. The slots are not: they are made
// anew from the entries after a crash.
func (x *Index) Sync() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.grows {
		return nil
	}
	f := x.files[len(x.files)-1]
	if err := f.sync(x.o.Geometry); err != nil {
		return x.failedLocked(f, err)
	}
	return nil
}

// failedLocked gives up a file of which a sync failed: what it holds in the page
// cache the disk may never get.
func (x *Index) failedLocked(f *file, err error) error {
	err = fmt.Errorf("index file %s: %w", f.path, err)
	if !errors.Is(err, errUnsynced) {
		return err
	}
	x.again = f.h.beginOffset
	x.files, x.grows = x.files[:len(x.files)-1], false
	return errors.Join(err, f.handle.Close(), x.o.SetAside(f.path))
}

// Again tells once from which log offset on entries are missing because a sync
// failed; ok is false when none are.
func (x *Index) Again() (offset int64, ok bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	offset, x.again = x.again, -1
	return offset, offset >= 0
}

// Rest writes the slots of the last file and lets go of the memory they take.
func (x *Index) Rest() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.grows {
		return nil
	}
	f := x.files[len(x.files)-1]
	if err := errors.Join(f.writeEntries(x.o.Geometry), f.writeSlots(x.o.Geometry)); err != nil {
		return fmt.Errorf("write index file %s: %w", f.path, err)
	}
	f.chunks, f.stale, f.pending = nil, false, nil
	return nil
}

// Close makes everything durable, slots included, and closes the last file.
func (x *Index) Close() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.grows {
		return nil
	}
	return x.sealLocked(x.files[len(x.files)-1])
}

// Abandon closes the last file and leaves it as a crash would.
func (x *Index) Abandon() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.grows {
		return nil
	}
	x.grows = false
	return x.files[len(x.files)-1].handle.Close()
}

// Sealed is the newest store time, ms, of the files that are durable as a whole.
func (x *Index) Sealed() (ms int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	n := len(x.files)
	if x.grows {
		n--
	}
	for _, f := range x.files[:n] {
		ms = max(ms, f.h.endTime)
	}
	return ms
}

// Unsealed is the store time, ms, of the first record in the file that grows, 0 when
// there is none.
func (x *Index) Unsealed() int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.grows {
		return 0
	}
	return x.files[len(x.files)-1].h.beginTime
}

// Entries is the number of entries, Files that of files.
func (x *Index) Entries() (n int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, f := range x.files {
		n += int64(f.h.next) - 1
	}
	return n
}

// Files is the number of files.
func (x *Index) Files() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.files)
}

// RemoveBefore removes files that hold only records before a log offset, but
// never the last one.
func (x *Index) RemoveBefore(offset int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.removeLocked(offset)
}

func (x *Index) removeLocked(offset int64) {
	x.begin = offset
	for len(x.files) > 1 && x.files[0].h.endOffset < offset {
		if err := x.o.FS.Remove(x.files[0].path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			x.o.Logger.Warn("remove index file", "err", err)
			return
		}
		x.files = x.files[1:]
	}
}

// Reset sets every file aside: nothing is indexed any more.
func (x *Index) Reset() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	var errs []error
	if x.grows {
		errs = append(errs, x.files[len(x.files)-1].handle.Close())
	}
	for _, f := range x.files {
		errs = append(errs, x.o.SetAside(f.path))
	}
	x.files, x.grows = nil, false
	return errors.Join(errs...)
}
