package memfs

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/sluicemq/sluice/spool/segment"
)

// ErrKilled fails the calls of a process that is gone.
var ErrKilled = errors.New("the process was killed")

// A Kind is a kind of call.
type Kind string

// The kinds of changes.
const (
	Write  Kind = "write"  // of a file's content or length
	Sync   Kind = "sync"   // of a file or directory
	Link   Kind = "link"   // creates or renames a file or directory
	Unlink Kind = "unlink" // removes one

	read Kind = "read" // changes nothing, and is not shown to the hook
)

// An Op is a change that is about to happen.
type Op struct {
	Kind Kind
	Name string
}

// A Mount is one process's access to a Disk. It implements segment.FS.
type Mount struct {
	disk   *Disk
	hook   func(Op) error
	locked map[string]bool // guarded by the disk's mutex
}

// do runs act under the disk's mutex, unless the hook objects or the process is gone.
func (m *Mount) do(op Op, act func() error) (err error) {
	if op.Kind != read {
		err = m.hook(op)
	}
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	switch {
	case m.disk.mount != m:
		err = ErrKilled
	case err == nil:
		err = act()
	}
	if err != nil {
		return &fs.PathError{Op: string(op.Kind), Path: op.Name, Err: err}
	}
	return nil
}

// existing is do for a name that must exist. The inode of a directory is nil.
func (m *Mount) existing(kind Kind, name string, act func(*inode) error) error {
	return m.do(Op{kind, name}, func() error {
		if !m.disk.model.Exists(name) {
			return syscall.ENOENT
		}
		return act(m.disk.inodes[m.disk.model.File(name)])
	})
}

// Create implements segment.FS.
func (m *Mount) Create(name string) (f segment.File, err error) {
	err = m.do(Op{Link, name}, func() error {
		switch {
		case m.disk.model.Exists(name):
			return syscall.EEXIST
		case !m.disk.model.Exists(filepath.Dir(name)):
			return syscall.ENOENT
		}
		f = &file{mount: m, name: name, inode: m.disk.create(name)}
		return nil
	})
	return f, err
}

// Open implements segment.FS.
func (m *Mount) Open(name string) (f segment.File, err error) {
	err = m.existing(read, name, func(n *inode) error {
		if n == nil {
			return syscall.EISDIR
		}
		f = &file{mount: m, name: name, inode: n}
		return nil
	})
	return f, err
}

// ReadFile implements segment.FS.
func (m *Mount) ReadFile(name string) (data []byte, err error) {
	err = m.existing(read, name, func(n *inode) error {
		if n == nil {
			return syscall.EISDIR
		}
		data = n.content()
		return nil
	})
	return data, err
}

func nothing() error { return nil }

// Rename implements segment.FS.
func (m *Mount) Rename(oldName, newName string) error {
	return m.existing(Link, oldName, func(n *inode) error {
		switch model := m.disk.model; {
		case !model.Exists(filepath.Dir(newName)):
			return syscall.ENOENT
		case model.Exists(newName) && (n == nil || model.File(newName) == nil):
			return syscall.EEXIST
		default:
			return model.Rename(oldName, newName, nothing)
		}
	})
}

// Remove implements segment.FS.
func (m *Mount) Remove(name string) error {
	return m.existing(Unlink, name, func(n *inode) error {
		if n == nil && len(m.disk.model.Under(name)) > 1 {
			return syscall.ENOTEMPTY
		}
		return m.disk.model.Remove(name, nothing)
	})
}

// RemoveAll implements segment.FS. Each name is removed in a step of its own.
func (m *Mount) RemoveAll(name string) error {
	var names []string
	err := m.do(Op{read, name}, func() error { names = m.disk.model.Under(name); return nil })
	for _, n := range names {
		if err := m.Remove(n); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return err
}

// MkdirAll implements segment.FS.
func (m *Mount) MkdirAll(dir string) error {
	if _, err := m.Stat(dir); err == nil {
		return nil
	}
	return m.do(Op{Link, dir}, func() error { m.disk.model.Made(dir); return nil })
}

// ReadDir implements segment.FS.
func (m *Mount) ReadDir(dir string) (entries []fs.DirEntry, err error) {
	err = m.existing(read, dir, func(n *inode) error {
		if n != nil {
			return syscall.ENOTDIR
		}
		for _, name := range slices.Backward(m.disk.model.Under(dir)) {
			if filepath.Dir(name) == dir {
				entries = append(entries, fs.FileInfoToDirEntry(describe(name, m.disk.inodes[m.disk.model.File(name)])))
			}
		}
		return nil
	})
	return entries, err
}

// Stat implements segment.FS.
func (m *Mount) Stat(name string) (info fs.FileInfo, err error) {
	err = m.existing(read, name, func(n *inode) error { info = describe(name, n); return nil })
	return info, err
}

// SyncDir implements segment.FS.
func (m *Mount) SyncDir(dir string) error {
	return m.existing(Sync, dir, func(*inode) error { m.disk.model.SyncDir(dir); return nil })
}

// Space implements segment.FS. The disk is always half full.
func (m *Mount) Space(string) (free, total int64, err error) { return 1 << 39, 1 << 40, nil }

// Unmap implements segment.FS. It spoils the mapping, so that a later read does not go unnoticed.
func (m *Mount) Unmap(data []byte) error {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	for _, n := range m.disk.inodes {
		n.mappings = slices.DeleteFunc(n.mappings, func(other []byte) bool { return &other[0] == &data[0] })
	}
	clear(data)
	return nil
}

// Lock implements segment.FS.
func (m *Mount) Lock(name string) (l segment.Lock, err error) {
	err = m.do(Op{read, name}, func() error {
		if m.locked[name] {
			return segment.ErrLocked
		}
		m.locked[name], l = true, lock{m, name}
		return nil
	})
	return l, err
}

type lock struct {
	mount *Mount
	name  string
}

func (l lock) Text() (text string, err error) {
	err = l.mount.do(Op{read, l.name}, func() error { text = l.mount.disk.lockTexts[l.name]; return nil })
	return text, err
}

func (l lock) SetText(text string) error {
	return l.mount.do(Op{Write, l.name}, func() error { l.mount.disk.lockTexts[l.name] = text; return nil })
}

func (l lock) Close() error {
	return l.mount.do(Op{read, l.name}, func() error { delete(l.mount.locked, l.name); return nil })
}

type fileInfo struct {
	name string
	size int64
	mode fs.FileMode
}

func describe(name string, n *inode) fileInfo {
	if n == nil {
		return fileInfo{filepath.Base(name), 0, fs.ModeDir | 0o755}
	}
	return fileInfo{filepath.Base(name), n.size, 0o644}
}

func (i fileInfo) Name() string       { return i.name }
func (i fileInfo) Size() int64        { return i.size }
func (i fileInfo) Mode() fs.FileMode  { return i.mode }
func (i fileInfo) ModTime() time.Time { return time.Time{} }
func (i fileInfo) IsDir() bool        { return i.mode.IsDir() }
func (i fileInfo) Sys() any           { return nil }
