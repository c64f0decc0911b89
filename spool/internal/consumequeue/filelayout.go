package consumequeue

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/segment"
)

// fileLayout keeps the entries in RocketMQ's layout, with a directory for each queue. A start must
// examine every queue to find out what a power cut left.
type fileLayout struct {
	*fileCache
	store     *Store
	packTried bool
}

func (s *Store) newFileLayout() *fileLayout {
	return &fileLayout{fileCache: newFileCache(s.dir.FS, s.dir.Path(FilesDir), s.o.FileEntries, s.o.MaxOpenFiles), store: s}
}

// openFileLayout chooses the size of the queue files. An existing store keeps its own.
func (s *Store) openFileLayout(saved *checkpoint.Slot) (*fileLayout, error) {
	f := s.newFileLayout()
	if err := f.fs.MkdirAll(f.dir); err != nil {
		return nil, err
	}
	var found int64
	if saved != nil && saved.FileEntries > 0 {
		found = saved.FileEntries
	} else { // any files are from RocketMQ's broker
		size, err := f.sizeOnDisk()
		if err != nil {
			return nil, err
		}
		found = size / EntrySize
	}
	if found > 0 && found != f.perFile {
		s.logger.Warn("queue files keep the size they were made with", "entries", found, "configured", f.perFile)
		f.perFile = found
	}
	return f, nil
}

// sizeOnDisk infers the size of the queue files, or returns 0 if the configured size works. A power cut
// leaves new files at arbitrary shorter sizes, so it needs several files of one size, or the distance
// between two files of one queue. Without either, each queue has one file at 0, which can have any size.
func (f *fileLayout) sizeOnDisk() (int64, error) {
	sizes := map[int64]int{}
	apart := int64(math.MaxInt64)
	err := f.eachFile(func(previous, base, size int64) {
		sizes[size]++
		if previous >= 0 {
			apart = min(apart, base-previous)
		}
	})
	if err != nil || len(sizes) == 0 {
		return 0, err
	}
	largest := slices.Max(slices.Collect(maps.Keys(sizes)))
	switch {
	case len(sizes) == 1 && sizes[largest] > 1 && largest%EntrySize == 0:
		return largest, nil
	case apart != math.MaxInt64 && apart%EntrySize == 0:
		return apart, nil
	case largest > f.perFile*EntrySize && largest%EntrySize == 0:
		return largest, nil
	default:
		return 0, nil
	}
}

// eachFile calls visit with each file's base and size, and the base of the previous file of its queue, or -1.
func (f *fileLayout) eachFile(visit func(previous, base, size int64)) error {
	return f.eachDir(func(q *Queue) error {
		bases, err := segment.Bases(f.fs, f.queueDir(q))
		if err != nil {
			return err
		}
		previous := int64(-1)
		for _, base := range bases {
			fi, err := f.fs.Stat(filepath.Join(f.queueDir(q), segment.FileName(base)))
			if err != nil {
				return err
			}
			visit(previous, base, fi.Size())
			previous = base
		}
		return nil
	})
}

// eachDir calls visit with every queue that has a directory.
func (f *fileLayout) eachDir(visit func(q *Queue) error) error {
	s := f.store
	topics, err := s.dir.List(FilesDir)
	if err != nil {
		return err
	}
	for _, te := range topics {
		if !te.IsDir() {
			continue
		}
		queues, err := s.dir.List(filepath.Join(FilesDir, te.Name()))
		if err != nil {
			return err
		}
		for _, qe := range queues {
			id, err := strconv.ParseInt(qe.Name(), 10, 32)
			if err != nil || id < 0 || !qe.IsDir() {
				continue
			}
			if err := visit(s.Queue(te.Name(), int32(id))); err != nil {
				return fmt.Errorf("load queue %d of %s: %w", id, te.Name(), err)
			}
		}
	}
	return nil
}

func (f *fileLayout) load(saved *checkpoint.Slot, limit int64) error {
	err := f.eachDir(func(q *Queue) error { return f.loadQueue(q, limit) })
	f.store.recount()
	if err != nil || saved == nil {
		return err
	}
	want, got := saved.MaxSum, f.store.totals.maxSum
	if got == want && saved.Base == f.store.log.Base() && saved.MinSum >= 0 {
		want, got = saved.MinSum, f.store.sumMins()
	}
	if got != want {
		return fmt.Errorf("%w: they have %d entries, want %d", errIncomplete, got, want)
	}
	return nil
}

func (f *fileLayout) indexes(q *Queue) ([]int64, error) {
	bases, err := segment.Bases(f.fs, f.queueDir(q))
	if err != nil {
		return nil, err
	}
	size := f.perFile * EntrySize
	indexes := bases
	for i, b := range bases {
		if b%size != 0 {
			return nil, fmt.Errorf("%w: %s does not begin a file of %d bytes", errIncomplete, segment.FileName(b), size)
		}
		indexes[i] = b / size
	}
	return indexes, nil
}

// loadQueue sets a queue's bounds. Files that the device cannot read count as missing.
func (f *fileLayout) loadQueue(q *Queue, limit int64) error {
	err := f.loadBounds(q, limit)
	if commitlog.IsDeviceError(err) {
		err = fmt.Errorf("%w: %w", errIncomplete, err)
	}
	return err
}

// loadBounds finds the entries of records before the log offset limit. It clears later entries, which
// would otherwise look valid once the log has grown past them.
func (f *fileLayout) loadBounds(q *Queue, limit int64) error {
	indexes, err := f.indexes(q)
	if err != nil || len(indexes) == 0 {
		return err
	}
	for _, x := range indexes {
		if err := f.fullSize(fileKey{q, x}); err != nil {
			return err
		}
	}
	if indexes, err = f.consecutive(q, indexes, limit); err != nil {
		return err
	}
	first := indexes[0] * f.perFile
	last := (indexes[len(indexes)-1] + 1) * f.perFile
	end := first // no entry counts if limit is 0
	if limit > 0 {
		end, err = f.store.search(q, first, last, func(_ int64, e Entry) bool { return !Written(e) || e.LogOffset >= limit })
		if err != nil {
			return err
		}
	}
	if stale, err := f.store.isStale(q, first, end, limit); err != nil {
		return err
	} else if stale {
		return f.removeFiles(q)
	}
	q.setBounds(end, end)
	if err := f.store.loadMin(q, first); err != nil {
		return err
	}
	if err := f.clearEntries(q, end, indexes[len(indexes)-1]); err != nil {
		return err
	}
	return f.removeBelow(q, indexes[0])
}

// consecutive returns the indexes of a queue's files if none is missing between them. A power cut can
// bring back some of the files that retention removed, and lose some that no checkpoint covers. If it can
// tell those from the files that give the queue's next offset, it removes them and returns the rest.
func (f *fileLayout) consecutive(q *Queue, indexes []int64, limit int64) ([]int64, error) {
	rebuilding, unneededBefore := f.store.dispatcher.rebuilding, f.store.log.Begin()
	if rebuilding {
		unneededBefore = limit
	}
	for to := len(indexes); to > 0; {
		from := to - 1
		for from > 0 && indexes[from-1] == indexes[from]-1 {
			from--
		}
		if to-from == len(indexes) {
			return indexes, nil
		}
		e, err := f.store.EntryAt(q, indexes[from]*f.perFile)
		if err != nil {
			return nil, err
		}
		if Written(e) && e.LogOffset < unneededBefore {
			for _, x := range slices.Concat(indexes[:from], indexes[to:]) {
				err = errors.Join(err, f.fileCache.remove(fileKey{q, x}))
			}
			return indexes[from:to], err
		}
		if to = from; !rebuilding {
			break
		}
	}
	return nil, fmt.Errorf("%w: a file is missing before %d", errIncomplete, indexes[len(indexes)-1])
}

// fullSize extends a file that a power cut left shorter than the others.
func (f *fileLayout) fullSize(k fileKey) error {
	fi, err := f.fs.Stat(f.path(k))
	want := f.perFile * EntrySize
	if err != nil || fi.Size() == want {
		return err
	}
	if fi.Size() > want {
		return fmt.Errorf("%w: %s has %d bytes, want %d", errIncomplete, f.path(k), fi.Size(), want)
	}
	qf, err := f.get(k, false)
	if err != nil {
		return err
	}
	defer f.put(qf)
	return qf.f.Truncate(want)
}

// clearEntries zeroes the entries from offset end on and removes the later files.
func (f *fileLayout) clearEntries(q *Queue, end, lastIndex int64) error {
	index := end / f.perFile
	for x := lastIndex; x > index; x-- {
		if err := f.fileCache.remove(fileKey{q, x}); err != nil {
			return err
		}
	}
	if lastIndex < index { // the last file is full
		return nil
	}
	k := fileKey{q, index}
	qf, err := f.get(k, false)
	if err != nil {
		return err
	}
	defer f.put(qf)
	pos := (end - index*f.perFile) * EntrySize
	allocated, err := qf.f.Allocated()
	if err != nil {
		return err
	}
	// Blocks after that of the last entry are allocated only if they were written.
	if allocated <= (pos+4095)&^4095 && !tailWritten(qf, pos) {
		return nil
	}
	cleared, err := clearTail(qf.f, pos, f.perFile*EntrySize)
	if cleared {
		f.touch(k)
	}
	return err
}

// tailWritten reports whether the rest of the block that contains pos has non-zero bytes.
func tailWritten(qf *queueFile, pos int64) bool {
	var b [4096]byte
	n, _ := qf.f.ReadAt(b[:(4096-pos%4096)%4096], pos)
	for _, c := range b[:n] {
		if c != 0 {
			return true
		}
	}
	return false
}

// clearTail zeroes the non-zero bytes in [from, to) of f. It allocates no blocks, because the disk may be full.
func clearTail(f segment.File, from, to int64) (cleared bool, err error) {
	to = storedir.StorageEnd(f, from, to)
	buf := make([]byte, min(64<<10, max(to-from, 0)))
	zeros := make([]byte, len(buf))
	for from < to {
		n := min(int64(len(buf)), to-from)
		if _, err := f.ReadAt(buf[:n], from); err != nil {
			return cleared, err
		}
		if !bytes.Equal(buf[:n], zeros[:n]) { // much faster than trimming a chunk that has only zeros
			cleared = true
			written := bytes.TrimRight(buf[:n], "\x00")
			end := len(written)
			begin := end - len(bytes.TrimLeft(written, "\x00"))
			if _, err := f.WriteAt(zeros[begin:end], from+int64(begin)); err != nil {
				return cleared, err
			}
		}
		from += n
	}
	return cleared, nil
}

func (f *fileLayout) reset(base int64) error {
	err := f.eachDir(func(q *Queue) error {
		q.setBounds(0, 0)
		err := f.loadQueue(q, base)
		q.min.Store(q.max.Load()) // retained records are replayed too
		if errors.Is(err, errIncomplete) {
			f.store.logger.Error("queue files moved to quarantine; rebuilding them", "topic", q.Topic(), "queue", q.id, "err", err)
			err = f.quarantine(q)
		}
		return err
	})
	f.store.recount()
	return err
}

// quarantine moves a queue's directory into quarantine.
func (f *fileLayout) quarantine(q *Queue) error {
	f.drop(q, math.MaxInt64)
	q.setBounds(0, 0)
	name := filepath.Join(FilesDir, q.Topic(), strconv.Itoa(int(q.id)))
	return f.store.dir.QuarantineAs(name, fmt.Sprintf("queue-%.48s-%d", q.Topic(), q.id)) // a whole topic can be too long
}

func (f *fileLayout) removeFiles(q *Queue) error {
	f.drop(q, math.MaxInt64)
	q.setBounds(0, 0)
	return f.fs.RemoveAll(f.queueDir(q))
}

func (f *fileLayout) afterMissing(_ *Queue, at int64) int64 { return (at/f.perFile + 1) * f.perFile }

// restart begins at the start of a file, which RocketMQ pads with gaps up to the first message.
func (f *fileLayout) restart(q *Queue, at int64) (first int64, err error) {
	return at - at%f.perFile, f.removeFiles(q)
}

func (f *fileLayout) cut(q *Queue, oldMax int64) error {
	return f.clearEntries(q, q.max.Load(), (oldMax-1)/f.perFile)
}

func (f *fileLayout) release(q *Queue, oldMin int64) error { return f.removeBelow(q, oldMin/f.perFile) }

// removeBelow removes the files from an index on that have only entries below the queue's minimum. The
// last file always stays, because it gives the next offset.
func (f *fileLayout) removeBelow(q *Queue, from int64) error {
	end := q.min.Load()
	if end > 0 && end == q.max.Load() {
		end--
	}
	for x := from; x < end/f.perFile; x++ {
		if err := f.fileCache.remove(fileKey{q, x}); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (f *fileLayout) remove(tp *topic, queues []*Queue) error {
	for _, q := range queues {
		f.drop(q, math.MaxInt64)
	}
	parent, dirs := f.dir, []string{filepath.Join(f.dir, tp.name)}
	if slices.ContainsFunc(f.store.queuesOf(tp), spared(queues)) {
		parent, dirs = dirs[0], nil
		for _, q := range queues {
			dirs = append(dirs, f.queueDir(q))
		}
	}
	var err error
	for _, dir := range dirs {
		err = errors.Join(err, f.fs.RemoveAll(dir))
	}
	for _, q := range queues { // a reader may have reopened a file meanwhile
		f.drop(q, math.MaxInt64)
	}
	if err != nil {
		return err
	}
	return f.fs.SyncDir(parent)
}

// spared returns a function that reports whether a queue has stored entries and is not among the removed ones.
func spared(removed []*Queue) func(*Queue) bool {
	set := make(map[*Queue]bool, len(removed))
	for _, q := range removed {
		set[q] = true
	}
	return func(q *Queue) bool { return q.DispatchedMax() > 0 && !set[q] }
}

func (f *fileLayout) snapshot(int64) (layoutSnapshot, error) {
	if err := f.rewriteSuspects(); err != nil {
		return nil, err
	}
	files, dirs := f.takeDirty()
	return &fileSnapshot{f.fileCache, files, dirs}, nil
}

func (f *fileLayout) fileEntries() int64 { return f.perFile }

func (f *fileLayout) close() error {
	f.fileCache.close()
	return nil
}

type fileSnapshot struct {
	files *fileCache
	dirty map[fileKey]struct{}
	dirs  map[string]struct{}
}

func (n *fileSnapshot) save() error { return n.files.sync(n.dirty, n.dirs) }

func (n *fileSnapshot) done(bool) {}

func (n *fileSnapshot) cleanUp() error { return nil }
