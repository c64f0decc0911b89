package file

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/text/shell"
	"github.com/sluicemq/sluice/spool/segment"
)

// The names of the directories in the package's documentation.
const (
	hiddenDir  = ".sluice"
	cursorsDir = "cursors"
	stagedDir  = "staged"
	closedDir  = "closed"
)

// A directory is one use of the driver's directory. It is not safe for concurrent use.
type directory struct {
	*Driver
	fs segment.FS
	id string // empty if the upstream has never used the directory
}

// use calls f with the directory, unless that is missing or has another identity than before. An empty mount point
// would otherwise get the files, and hide them once the disk is back.
func (d *Driver) use(f func(*directory) error) (err error) {
	dir := &directory{Driver: d, id: d.knownIdentity()}
	if d.o.FS != nil {
		dir.fs, err = d.o.FS(d.o.Dir)
	} else {
		var root *segment.Root
		if root, err = segment.OpenRoot(d.o.Dir); err == nil {
			defer func() { _ = root.Close() }() // it was only read
		}
		dir.fs = root
	}
	if err != nil {
		return fmt.Errorf("cannot open the directory %s: %w; create or mount it", d.o.Dir, cause(err))
	}
	if dir.id != "" {
		if _, err = dir.fs.Stat(dir.state()); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s is not the directory that has received the earlier files; mount that one or, if it was replaced "+
				"on purpose, run as Sluice's user: mkdir -p %s", d.o.Dir, shell.Quote(dir.state()))
		}
	}
	if err == nil {
		err = f(dir)
	}
	return d.explain(err)
}

// cause returns the error of a system call without its path, which may have the name of a user's file.
func cause(err error) error {
	if e, ok := errors.AsType[*os.LinkError](err); ok {
		return e.Err
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return cause(e.Err)
	}
	return err
}

// explain names the directory in an error of the file system.
func (d *Driver) explain(err error) error {
	switch cause := cause(err); {
	case cause == err: //nolint:errorlint // it is nil, or has its own words
		return err
	case errors.Is(cause, syscall.EROFS):
		return fmt.Errorf("cannot write to %s: %w; under systemd, add it to ReadWritePaths", d.o.Dir, cause)
	default:
		return fmt.Errorf("cannot write to %s: %w", d.o.Dir, cause)
	}
}

// storePrefix begins Cursor.Store, which continues with the ID. The ledger thus knows the ID for each path that it has used.
func (d *Driver) storePrefix() string { return digestOf(d.o.Dir) + "/" }

// knownIdentity returns the ID that the directory must have, or "".
func (d *Driver) knownIdentity() string {
	d.identityMu.Lock()
	defer d.identityMu.Unlock()
	if d.identity == "" {
		for _, store := range d.Ledger().Stores() {
			if id, found := strings.CutPrefix(store, d.storePrefix()); found {
				d.identity = id
			}
		}
	}
	return d.identity
}

// prepareLocked gives the directory an identity if it has none, and creates the directories of the state.
func (dir *directory) prepareLocked() error {
	hidden := filepath.Join(dir.o.Dir, hiddenDir)
	if dir.id = dir.knownIdentity(); dir.id == "" {
		entries, err := dir.fs.ReadDir(hidden)
		if err != nil {
			return err
		}
		dir.id = rand.Text()
		if i := slices.IndexFunc(entries, fs.DirEntry.IsDir); i >= 0 {
			dir.id = entries[i].Name()
		}
	}
	for _, name := range []string{cursorsDir, stagedDir, closedDir} {
		if err := dir.fs.MkdirAll(dir.state(name)); err != nil {
			return err
		}
	}
	if err := dir.syncDirs(dir.o.Dir, hidden, dir.state()); err != nil {
		return err
	}
	dir.identityMu.Lock()
	defer dir.identityMu.Unlock()
	dir.identity = dir.id
	return nil
}

// state returns a path below the directory's state.
func (dir *directory) state(names ...string) string {
	return filepath.Join(dir.o.Dir, hiddenDir, dir.id, filepath.Join(names...))
}

// locked calls f while no other goroutine or process changes a cursor or publishes a file.
func (dir *directory) locked(ctx context.Context, f func() error) error {
	if err := dir.writing.LockContext(ctx); err != nil {
		return err
	}
	defer dir.writing.Unlock()
	hidden := filepath.Join(dir.o.Dir, hiddenDir)
	if err := dir.fs.MkdirAll(hidden); err != nil {
		return err
	}
	backoff := wake.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for began := time.Now(); ; {
		lock, err := dir.fs.Lock(filepath.Join(hidden, "lock"))
		if err == nil {
			defer func() { _ = lock.Close() }() // it has no content
			return f()
		}
		if !errors.Is(err, segment.ErrLocked) || time.Since(began) > dir.o.Timeout || !wake.Sleep(ctx, backoff.Next()) {
			return err
		}
	}
}

// syncDirs makes the names in directories durable.
func (dir *directory) syncDirs(dirs ...string) error {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(dirs))) {
		if err := dir.fs.SyncDir(name); err != nil {
			return err
		}
	}
	return nil
}

// openOrCreate opens a file for writing.
func (dir *directory) openOrCreate(path string) (segment.File, error) {
	f, err := dir.fs.Create(path)
	if errors.Is(err, fs.ErrExist) {
		return dir.fs.Open(path)
	}
	return f, err
}

// remove removes a file if it exists.
func (dir *directory) remove(path string) error {
	if err := dir.fs.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// digestOf returns a name for a tuple of texts, which no sender can make collide with another's.
func digestOf(texts ...string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", texts))
	return fmt.Sprintf("%x", sum[:16])
}
