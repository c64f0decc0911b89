// Package offsetfile stores the offsets of a broadcasting consumer in a local JSON file.
//
// Every write replaces the file atomically, so a crash or a power cut leaves either the old offsets or
// the new ones. Two more files lie beside it: PATH.tmp during a write, and PATH.lock, which stays.
package offsetfile

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"unicode/utf8"

	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/protocol"
)

// ErrLocked means that another consumer, in this process or another, has the file open.
var ErrLocked = errors.New("another consumer is using it")

// A Position is the next offset to consume in a queue. Its Epoch is zero if an older release has written it.
type Position struct {
	Offset int64
	Epoch  queueepoch.Epoch
}

type offsets map[protocol.MessageQueue]Position

// A File is an open offset file. Its methods are safe for concurrent use.
type File struct {
	path, group string
	disk        disk
	lock        *os.File

	mu      sync.Mutex
	written *sync.Cond // signals the end of a write
	saved   offsets    // durable; replaced, never modified
	next    *batch     // updates that wait for the next write, or nil
	writing bool
	closed  bool
}

// A batch is the updates that share one write.
type batch struct {
	updates offsets
	done    bool
	err     error
}

// Open locks and reads the offset file of a group. It creates a missing file and its parent directories.
// A damaged file, or one of another group, is an error and stays as it is.
func Open(path, group string) (*File, error) {
	f, err := open(systemDisk{}, path, group)
	if err != nil {
		return nil, fmt.Errorf("cannot open offset file %q: %w", path, err)
	}
	return f, nil
}

func open(d disk, path, group string) (*File, error) {
	if path == "" {
		return nil, errors.New("the path is empty")
	}
	if group == "" || !utf8.ValidString(group) {
		return nil, fmt.Errorf("%q is not a group name", group)
	}
	path, err := resolve(path)
	if err != nil {
		return nil, err
	}
	if err := makeDirs(d, filepath.Dir(path)); err != nil {
		return nil, err
	}
	lock, err := acquire(path + ".lock")
	if err != nil {
		return nil, err
	}
	f := &File{path: path, group: group, disk: d, lock: lock}
	f.written = sync.NewCond(&f.mu)
	if err := f.load(); err != nil {
		return nil, errors.Join(err, release(lock))
	}
	return f, nil
}

// resolve returns the absolute path of the file that path names. It follows symbolic links, because a
// rename would replace the link and each link would have a lock of its own.
func resolve(path string) (string, error) {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return filepath.Abs(path)
	}
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return "", err
	}
	info, err := os.Stat(target)
	if err != nil {
		return "", err
	}
	if !info.Mode().IsRegular() {
		return "", errors.New("it is not a regular file")
	}
	return filepath.Abs(target)
}

// load reads the file and writes it back. The write creates a missing file, reports a directory that is
// not writable before any message is consumed, and makes durable what a crashed process had not synced.
func (f *File) load() error {
	data, err := readFile(f.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		f.saved = offsets{}
	case err != nil:
		return err
	default:
		if f.saved, err = decode(data, f.group); err != nil {
			return err
		}
	}
	return f.write(f.saved)
}

// Get returns the saved offset of a queue, and whether there is one.
func (f *File) Get(q protocol.MessageQueue) (Position, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p, ok := f.saved[q]
	return p, ok
}

// Save sets the offset of a queue, forwards or backwards, and returns when it is durable. Calls that
// arrive during a write share the next one. After an error Get returns the old offset. The file has the
// old offset too, unless only the final sync of the directory failed; then it may have either.
func (f *File) Save(q protocol.MessageQueue, p Position) error {
	err := checkEntry(q, p.Offset)
	if err == nil {
		err = f.save(q, p)
	}
	if err != nil {
		return fmt.Errorf("cannot save offset file %q: %w", f.path, err)
	}
	return nil
}

func (f *File) save(q protocol.MessageQueue, p Position) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return fs.ErrClosed
	}
	if f.next == nil {
		f.next = &batch{updates: offsets{}}
	}
	b := f.next
	b.updates[q] = p
	for f.writing && !b.done {
		f.written.Wait()
	}
	if !b.done {
		f.writeNext()
	}
	return b.err
}

// writeNext writes the waiting batch. The caller holds f.mu, which is released during the write.
func (f *File) writeNext() {
	b, all := f.next, maps.Clone(f.saved)
	f.next, f.writing = nil, true
	f.mu.Unlock()
	maps.Copy(all, b.updates)
	err := f.write(all)
	f.mu.Lock()
	if err == nil {
		f.saved = all
	}
	b.done, b.err, f.writing = true, err, false
	f.written.Broadcast()
}

func (f *File) write(all offsets) error {
	data, err := encode(f.group, all)
	if err != nil {
		return err
	}
	return replace(f.disk, f.path, data)
}

// Close waits for the Save calls in progress and releases the lock. Further calls of Close do nothing.
func (f *File) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	for f.writing || f.next != nil {
		f.written.Wait()
	}
	lock := f.lock
	if lock == nil {
		return nil
	}
	f.lock = nil
	if err := release(lock); err != nil {
		return fmt.Errorf("cannot unlock offset file %q: %w", f.path, err)
	}
	return nil
}
