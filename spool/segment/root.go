package segment

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// A Root is the operating system's FS below one directory, into which other programs may write too. No name or
// symbolic link leads out of it, and it stays the same directory if another one takes its path.
// Names begin with the directory's path.
type Root struct {
	osFS
	root *os.Root
}

// OpenRoot opens a directory with a clean path.
func OpenRoot(dir string) (*Root, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	return &Root{root: root}, nil
}

// Close releases the directory. Its files stay open.
func (r *Root) Close() error { return r.root.Close() }

func (r *Root) relative(name string) string { return "." + strings.TrimPrefix(name, r.root.Name()) }

func (r *Root) openFile(name string, flag int) (File, error) {
	f, err := r.root.OpenFile(r.relative(name), flag, fileMode)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

// Create implements FS.
func (r *Root) Create(name string) (File, error) {
	return r.openFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
}

// Open implements FS. A file that may not be written is opened for reading.
func (r *Root) Open(name string) (File, error) {
	f, err := r.openFile(name, os.O_RDWR)
	if errors.Is(err, fs.ErrPermission) {
		return r.openFile(name, os.O_RDONLY)
	}
	return f, err
}

// ReadFile implements FS.
func (r *Root) ReadFile(name string) ([]byte, error) { return r.root.ReadFile(r.relative(name)) }

// Rename implements FS.
func (r *Root) Rename(oldName, newName string) error {
	return r.root.Rename(r.relative(oldName), r.relative(newName))
}

// Remove implements FS.
func (r *Root) Remove(name string) error { return r.root.Remove(r.relative(name)) }

// RemoveAll implements FS.
func (r *Root) RemoveAll(name string) error { return r.root.RemoveAll(r.relative(name)) }

// MkdirAll implements FS.
func (r *Root) MkdirAll(dir string) error { return r.root.MkdirAll(r.relative(dir), dirMode) }

// Stat implements FS. It describes a symbolic link itself, and not its target.
func (r *Root) Stat(name string) (fs.FileInfo, error) { return r.root.Lstat(r.relative(name)) }

// ReadDir implements FS.
func (r *Root) ReadDir(dir string) ([]fs.DirEntry, error) {
	d, err := r.root.Open(r.relative(dir))
	if err != nil {
		return nil, err
	}
	entries, err := d.ReadDir(-1)
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return entries, errors.Join(err, d.Close())
}

// SyncDir implements FS.
func (r *Root) SyncDir(dir string) error {
	d, err := r.root.Open(r.relative(dir))
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Lock implements FS.
func (r *Root) Lock(name string) (Lock, error) {
	f, err := r.root.OpenFile(r.relative(name), os.O_RDWR|os.O_CREATE, fileMode)
	if err != nil {
		return nil, err
	}
	if err := takeLock(f, name); err != nil {
		return nil, err
	}
	return &osLock{File: f}, nil
}
