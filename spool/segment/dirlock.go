package segment

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// ErrDirLost means that the path of a directory that this process has locked now leads elsewhere or nowhere.
var ErrDirLost = errors.New("was deleted, renamed, replaced or unmounted while in use")

// dirLocks are the lock files that this process holds. Each stands for its directory: once its path no longer
// leads to it, the operating system's FS opens and changes nothing below. That keeps every part of the process,
// whatever FS wrapper it uses, from recreating a deleted store or writing into a restored one.
var dirLocks struct {
	sync.Mutex
	held []*osLock // replaced, never changed
}

// An osLock is a held lock file.
type osLock struct {
	*os.File
	dir string // the clean path of the file's directory

	mu       sync.Mutex
	closed   bool
	unstable bool // the file system's inode numbers do not identify a file
}

func holdLock(f *os.File) *osLock {
	l := &osLock{File: f, dir: filepath.Dir(f.Name())}
	dirLocks.Lock()
	defer dirLocks.Unlock()
	dirLocks.held = append(slices.Clip(dirLocks.held), l)
	return l
}

func (l *osLock) Close() error {
	dirLocks.Lock()
	dirLocks.held = slices.DeleteFunc(slices.Clone(dirLocks.held), func(other *osLock) bool { return other == l })
	dirLocks.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	// Closing alone would leave the lock to a child process that is between its fork and its exec.
	_ = unlockFile(l.File)
	return l.File.Close()
}

// inOwnDir calls change, unless name is in a locked directory that is lost.
func inOwnDir(name string, change func(name string) error) error {
	dirLocks.Lock()
	held := dirLocks.held
	dirLocks.Unlock()
	clean := filepath.Clean(name)
	for _, l := range held {
		if l.covers(clean) && l.lost() {
			return fmt.Errorf("directory %s or its file %s %w", l.dir, filepath.Base(l.Name()), ErrDirLost)
		}
	}
	return change(name)
}

// covers reports whether a clean path is the locked directory or lies below it.
func (l *osLock) covers(path string) bool {
	if len(l.dir) > 1 && filepath.IsAbs(l.dir) { // the usual case needs only a comparison
		rest, ok := strings.CutPrefix(path, l.dir)
		return ok && (rest == "" || rest[0] == filepath.Separator)
	}
	rel, err := filepath.Rel(l.dir, path)
	return err == nil && filepath.IsLocal(rel)
}

// lost reports whether the lock's path is known not to lead to the open file.
func (l *osLock) lost() bool {
	named, err := os.Stat(l.Name())
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closed:
		return false
	case err != nil:
		return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
	case l.unstable:
		return false
	}
	open, err := l.Stat()
	if err != nil {
		return true // the path leads to a file, and the open one is gone with its file system
	}
	if os.SameFile(open, named) {
		return false
	}
	l.unstable = l.showsWrites(open.Size())
	return !l.unstable
}

// showsWrites reports whether text appended to the open file appears under its path. Readers of a lock
// file look only at its start, so text that a crash leaves behind does no harm.
func (l *osLock) showsWrites(size int64) bool {
	probe := []byte(rand.Text())
	if _, err := l.WriteAt(probe, size); err != nil {
		return false
	}
	defer func() { _ = l.Truncate(size) }()
	text, _ := os.ReadFile(l.Name()) // an unreadable file shows nothing
	return bytes.HasSuffix(text, probe)
}
