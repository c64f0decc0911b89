package consumequeue

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/segment"
)

// A fileCache reads and writes the queue files of RocketMQ's layout:
//
//	<dir>/<topic>/<queue>/<byte position of its first entry, 20 digits>
//
// Each file is sparse and has space for a fixed number of entries. The least recently used files are closed first.
type fileCache struct {
	fs      segment.FS
	dir     string
	perFile int64 // entries
	limit   int   // open files, unless more are in use

	mu        sync.Mutex
	open      map[fileKey]*queueFile
	used      queueFile // ring of open files, least recently used first
	dirty     map[fileKey]struct{}
	dirtyDirs map[string]struct{}
	// suspect files failed to sync. Their data may be only in the page cache, and a later sync would skip it.
	suspect map[fileKey]struct{}
	closed  bool
}

type fileKey struct {
	q     *Queue
	index int64 // the file holds entries from index*entries on
}

type queueFile struct {
	key        fileKey
	f          segment.File
	refs       int // guarded by fileCache.mu
	prev, next *queueFile
	stale      bool // dropped while in use: closed at the last put
}

func newFileCache(fsys segment.FS, dir string, entries, limit int) *fileCache {
	c := &fileCache{
		fs: fsys, dir: dir, perFile: int64(entries), limit: limit,
		open:  make(map[fileKey]*queueFile),
		dirty: make(map[fileKey]struct{}), dirtyDirs: make(map[string]struct{}),
		suspect: make(map[fileKey]struct{}),
	}
	c.used.prev, c.used.next = &c.used, &c.used
	return c
}

func (c *fileCache) queueDir(q *Queue) string {
	return filepath.Join(c.dir, q.topic.name, strconv.Itoa(int(q.id)))
}

func (c *fileCache) path(k fileKey) string {
	return filepath.Join(c.queueDir(k.q), segment.FileName(k.index*c.perFile*EntrySize))
}

// get opens a file, or creates it if create is set, and keeps it open until put.
func (c *fileCache) get(k fileKey, create bool) (*queueFile, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if qf := c.open[k]; qf != nil {
		qf.refs++
		qf.unlink()
		c.link(qf)
		return qf, nil
	}
	if c.closed {
		return nil, commitlog.ErrClosed
	}
	f, err := c.fs.Open(c.path(k))
	if create && errors.Is(err, fs.ErrNotExist) {
		f, err = c.create(k)
	}
	if err != nil {
		return nil, err
	}
	for qf := c.used.next; len(c.open) >= c.limit && qf != &c.used; {
		next := qf.next
		if qf.refs == 0 {
			c.forget(qf)
		}
		qf = next
	}
	qf := &queueFile{key: k, f: f, refs: 1}
	c.open[k] = qf
	c.link(qf)
	return qf, nil
}

func (c *fileCache) create(k fileKey) (segment.File, error) {
	dir := c.queueDir(k.q)
	if err := c.fs.MkdirAll(dir); err != nil {
		return nil, err
	}
	f, err := c.fs.Create(c.path(k))
	if err != nil {
		return nil, err
	}
	if err := f.Truncate(c.perFile * EntrySize); err != nil {
		return nil, errors.Join(err, f.Close(), c.fs.Remove(c.path(k)))
	}
	for _, d := range []string{dir, filepath.Dir(dir), c.dir} {
		c.dirtyDirs[d] = struct{}{}
	}
	c.dirty[k] = struct{}{}
	return f, nil
}

func (c *fileCache) put(qf *queueFile) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if qf.refs--; qf.refs == 0 && qf.stale {
		_ = qf.f.Close() // its queue is gone
	}
}

func (c *fileCache) link(qf *queueFile) {
	qf.prev, qf.next = c.used.prev, &c.used
	qf.prev.next, qf.next.prev = qf, qf
}

func (qf *queueFile) unlink() { qf.prev.next, qf.next.prev = qf.next, qf.prev }

// forget closes a file, now or at its last put. A dirty file is reopened for its sync.
func (c *fileCache) forget(qf *queueFile) {
	delete(c.open, qf.key)
	qf.unlink()
	qf.stale = true
	if qf.refs == 0 {
		_ = qf.f.Close()
	}
}

// write writes entries of q from queue offset at on, across files if necessary.
func (c *fileCache) write(q *Queue, at int64, entries []byte) error {
	for len(entries) > 0 {
		n := min(int64(len(entries)), (c.perFile-at%c.perFile)*EntrySize)
		if err := c.writeOne(fileKey{q, at / c.perFile}, at%c.perFile*EntrySize, entries[:n]); err != nil {
			return err
		}
		at, entries = at+n/EntrySize, entries[n:]
	}
	return nil
}

func (c *fileCache) writeOne(k fileKey, pos int64, b []byte) error {
	qf, err := c.get(k, true)
	if err != nil {
		return err
	}
	defer c.put(qf)
	if _, err := qf.f.WriteAt(b, pos); err != nil {
		return err
	}
	c.touch(k)
	return nil
}

// read fills buf with entries of q from queue offset at on, at most to the end
// of the file, and returns how many there are.
func (c *fileCache) read(q *Queue, at int64, buf []byte) (int, error) {
	qf, err := c.get(fileKey{q, at / c.perFile}, false)
	if err != nil {
		return 0, err
	}
	defer c.put(qf)
	room := (c.perFile - at%c.perFile) * EntrySize
	n, err := qf.f.ReadAt(buf[:min(int64(len(buf)), room)], at%c.perFile*EntrySize)
	if errors.Is(err, io.EOF) && n >= EntrySize {
		err = nil
	}
	return n / EntrySize, err
}

// touch marks a file dirty.
func (c *fileCache) touch(k fileKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dirty[k] = struct{}{}
}

// takeDirty returns the files and directories that changed since the last call.
func (c *fileCache) takeDirty() (files map[fileKey]struct{}, dirs map[string]struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	files, dirs = c.dirty, c.dirtyDirs
	c.dirty, c.dirtyDirs = make(map[fileKey]struct{}), make(map[string]struct{})
	return files, dirs
}

// sync makes the result of takeDirty durable. After a failure, all of it is dirty again.
func (c *fileCache) sync(files map[fileKey]struct{}, dirs map[string]struct{}) error {
	failed, err := storedir.SyncAll(files, c.limit, c.syncFile)
	_, dirErr := storedir.SyncAll(dirs, c.limit, c.fs.SyncDir)
	if err = errors.Join(err, dirErr); err == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for k := range files {
		c.dirty[k] = struct{}{}
	}
	for d := range dirs {
		c.dirtyDirs[d] = struct{}{}
	}
	for _, k := range failed {
		c.suspect[k] = struct{}{}
	}
	return err
}

// rewriteSuspects writes the suspect files again, so that the next sync must store them. No other write may run.
func (c *fileCache) rewriteSuspects() error {
	c.mu.Lock()
	suspects := slices.Collect(maps.Keys(c.suspect))
	c.mu.Unlock()
	for _, k := range suspects {
		if err := c.rewrite(k); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		c.mu.Lock()
		delete(c.suspect, k)
		c.mu.Unlock()
	}
	return nil
}

func (c *fileCache) rewrite(k fileKey) error {
	qf, err := c.get(k, false)
	if err != nil {
		return err
	}
	defer c.put(qf)
	c.touch(k)
	buf := make([]byte, 64<<10)
	for at, end := int64(0), c.perFile*EntrySize; at < end; at += int64(len(buf)) {
		b := buf[:min(int64(len(buf)), end-at)]
		if _, err := qf.f.ReadAt(b, at); err != nil {
			return err
		}
		if len(bytes.Trim(b, "\x00")) == 0 {
			continue // leave holes
		}
		if _, err := qf.f.WriteAt(b, at); err != nil {
			return err
		}
	}
	return nil
}

func (c *fileCache) syncFile(k fileKey) error {
	qf, err := c.get(k, false)
	if err != nil {
		return err
	}
	defer c.put(qf)
	return qf.f.Sync()
}

// remove closes and deletes a file. Writes through an open handle would be lost.
func (c *fileCache) remove(k fileKey) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if qf := c.open[k]; qf != nil {
		c.forget(qf)
	}
	delete(c.dirty, k)
	delete(c.suspect, k)
	return c.fs.Remove(c.path(k))
}

// drop forgets the files of a queue whose index is below end.
func (c *fileCache) drop(q *Queue, end int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for k, qf := range c.open {
		if k.q == q && k.index < end {
			c.forget(qf)
		}
	}
	for k := range c.dirty {
		if k.q == q && k.index < end {
			delete(c.dirty, k)
		}
	}
}

// close closes all files and rejects further use.
func (c *fileCache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for _, qf := range c.open {
		c.forget(qf)
	}
}
