package segment

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/edsrzf/mmap-go"
	"golang.org/x/sys/unix"
)

// ErrLocked tells that another process, or another opener in this one, holds
// a lock file.
var ErrLocked = errors.New("locked by another process")

// OS returns the operating system's file system. Below the directory of a lock file that this process holds, it
// fails with ErrDirLost once that file is no longer at its path.
func OS() FS { return osFS{} }

// OpenReadOnly opens a file of the operating system without write access.
func OpenReadOnly(name string) (File, error) { return openFile(name, os.O_RDONLY, 0) }

// Private returns a view of fsys that creates files readable by their owner only. That works for the
// operating system's file system, and for a wrapper with a method Private() FS. Any other is returned as it is.
func Private(fsys FS) FS {
	switch fsys := fsys.(type) {
	case osFS:
		return privateFS{}
	case interface{ Private() FS }:
		return fsys.Private()
	}
	return fsys
}

type osFS struct{}

type privateFS struct{ osFS }

// Modes of new files and directories. Whatever the umask, only the owner and its group can read messages.
const (
	fileMode    = 0o640
	privateMode = 0o600
	dirMode     = 0o750
)

func (osFS) Create(name string) (File, error) {
	return openFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, fileMode)
}

func (privateFS) Create(name string) (File, error) {
	return openFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, privateMode)
}

func (osFS) Open(name string) (File, error) { return openFile(name, os.O_RDWR, fileMode) }

func openFile(name string, flag int, mode fs.FileMode) (File, error) {
	f, err := openInOwnDir(name, flag, mode)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func openInOwnDir(name string, flag int, mode fs.FileMode) (f *os.File, err error) {
	err = inOwnDir(name, func(name string) error {
		f, err = openUnpolled(name, flag, mode)
		return err
	})
	return f, err
}

// openUnpolled is os.OpenFile without its attempt to add the file to the network poller, which takes
// five system calls and always fails for a regular file.
func openUnpolled(name string, flag int, mode fs.FileMode) (*os.File, error) {
	for {
		fd, err := unix.Open(name, flag|unix.O_CLOEXEC, uint32(mode.Perm()))
		if err == nil {
			return os.NewFile(uintptr(fd), name), nil
		}
		if !errors.Is(err, unix.EINTR) {
			return nil, &fs.PathError{Op: "open", Path: name, Err: err}
		}
	}
}

func (osFS) ReadFile(name string) ([]byte, error)      { return os.ReadFile(name) }
func (osFS) Remove(name string) error                  { return inOwnDir(name, os.Remove) }
func (osFS) RemoveAll(name string) error               { return inOwnDir(name, os.RemoveAll) }
func (osFS) ReadDir(dir string) ([]fs.DirEntry, error) { return os.ReadDir(dir) }
func (osFS) Stat(name string) (fs.FileInfo, error)     { return os.Stat(name) }

func (osFS) Rename(oldName, newName string) error {
	return inOwnDir(newName, func(newName string) error { return os.Rename(oldName, newName) })
}

func (osFS) MkdirAll(dir string) error {
	return inOwnDir(dir, func(dir string) error { return os.MkdirAll(dir, dirMode) })
}

func (osFS) SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = d.Sync()
	return errors.Join(err, d.Close())
}

func (osFS) Space(dir string) (free, total int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, fmt.Errorf("statfs %s: %w", dir, err)
	}
	free, total = spaceOf(&st)
	return free, total, nil
}

// spaceOf leaves out the blocks that are reserved for root, as df does for its percentage.
func spaceOf(st *unix.Statfs_t) (free, total int64) {
	// Field types differ between architectures.
	block := blockSize(st)
	used := int64(st.Blocks) - int64(st.Bfree)
	return int64(st.Bavail) * block, (used + int64(st.Bavail)) * block
}

func (osFS) Lock(name string) (Lock, error) {
	f, err := openInOwnDir(name, os.O_RDWR|os.O_CREATE, fileMode)
	if err != nil {
		return nil, err
	}
	if err := takeLock(f, name); err != nil {
		return nil, err
	}
	return holdLock(f), nil
}

// takeLock locks an open file, and closes it if that fails.
func takeLock(f *os.File, name string) error {
	err := lockFile(f)
	if err == nil {
		return nil
	}
	_ = f.Close()
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
		err = ErrLocked
	}
	return fmt.Errorf("lock %s: %w", name, err)
}

func (l *osLock) Text() (string, error) {
	text, err := io.ReadAll(io.NewSectionReader(l.File, 0, 64))
	return string(text), err
}

func (l *osLock) SetText(text string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, err := l.WriteAt([]byte(text), 0)
	if err == nil {
		err = l.Truncate(int64(len(text)))
	}
	if err == nil {
		err = l.Sync()
	}
	return err
}

type osFile struct{ *os.File }

func (f osFile) Sync() error {
	if err := syncData(f.File); err != nil {
		return &fs.PathError{Op: "fdatasync", Path: f.Name(), Err: err}
	}
	return nil
}

func (f osFile) Size() (int64, error) {
	fi, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return fi.Size(), nil
}

func (f osFile) Allocated() (int64, error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return 0, &fs.PathError{Op: "fstat", Path: f.Name(), Err: err}
	}
	// st_blocks counts 512-byte units whatever the block size is.
	return int64(st.Blocks) * 512, nil
}

func (f osFile) Map(size int64) ([]byte, error) {
	m, err := mmap.MapRegion(f.File, int(size), mmap.RDONLY, 0, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "mmap", Path: f.Name(), Err: err}
	}
	return m, nil
}

func (osFS) Unmap(data []byte) error {
	m := mmap.MMap(data)
	return m.Unmap()
}
