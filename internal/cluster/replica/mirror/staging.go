package mirror

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"

	"github.com/sluicemq/sluice/internal/storage/state"
)

// staging builds a snapshot on the slave without changing the store's files. As long as a file's data equals that of
// the store's file with the same name, it is only compared. So unchanged files need neither space nor writes.
type staging struct {
	store    store
	entries  map[string]*stagedFile
	copies   int       // number of files created in stagingDir
	staged   fileCache // for the files in stagingDir
	current  fileCache // for the store's files
	scratch  []byte
	expected state.Generations // the master's manifest
}

type stagedFile struct {
	copy    int   // its number in stagingDir; 0 while it equals the beginning of the store's file
	matched int64 // length of that beginning
	synced  bool
}

func copyName(number int) string { return path.Join(stagingDir, strconv.Itoa(number)) }

func newStaging(s store) (*staging, error) {
	if err := Recover(s.fs, s.dir); err != nil {
		return nil, err
	}
	if err := s.makeDir(stagingDir); err != nil {
		return nil, err
	}
	return &staging{
		store: s, entries: map[string]*stagedFile{}, staged: fileCache{store: s}, current: fileCache{store: s}, expected: state.Generations{},
	}, nil
}

func (s *staging) close() error { return errors.Join(s.staged.close(), s.current.close()) }

func (s *staging) apply(o op) error {
	switch o.kind {
	case opCreate:
		return s.create(o.name)
	case opRemove:
		return s.remove(o.name)
	case opNote:
		s.expected[o.name] = o.generation()
		return nil
	case opWrite, opTruncate, opSync, opRename:
	default:
		return errors.New("not allowed within a snapshot")
	}
	e := s.entries[o.name]
	switch {
	case e == nil:
		return fs.ErrNotExist
	case o.kind == opSync:
		return s.sync(o.name, e)
	}
	e.synced = false
	if o.kind == opWrite && e.copy == 0 && o.offset == e.matched && s.matches(o) {
		e.matched += int64(len(o.data))
		return nil
	}
	if err := s.makeCopy(o.name, e); err != nil {
		return err
	}
	if o.kind != opRename {
		return s.staged.apply(copyName(e.copy), o)
	}
	delete(s.entries, o.name)
	err := s.remove(o.newName())
	s.entries[o.newName()] = e
	return err
}

func (s *staging) create(name string) error {
	if err := s.remove(name); err != nil {
		return err
	}
	e := &stagedFile{}
	s.entries[name] = e
	if isPrivate(name) { // the store's file may have other permissions
		return s.makeCopy(name, e)
	}
	return nil
}

func (s *staging) remove(name string) error {
	e := s.entries[name]
	delete(s.entries, name)
	if e == nil || e.copy == 0 {
		return nil
	}
	return errors.Join(s.staged.close(), s.store.fs.Remove(s.store.path(copyName(e.copy))))
}

// matches reports whether the store's file already has the data of a write. An unreadable file does not.
func (s *staging) matches(write op) bool {
	file, err := s.current.open(write.name)
	if err != nil {
		return false
	}
	s.scratch = slices.Grow(s.scratch[:0], len(write.data))[:len(write.data)]
	n, _ := file.ReadAt(s.scratch, write.offset)
	return bytes.Equal(s.scratch[:n], write.data)
}

// makeCopy gives e a file in stagingDir, unless it has one.
func (s *staging) makeCopy(name string, e *stagedFile) error {
	if e.copy != 0 {
		return nil
	}
	s.copies++
	e.copy = s.copies
	to, err := s.staged.create(copyName(e.copy), name)
	if err != nil || e.matched == 0 {
		return err
	}
	from, err := s.current.open(name)
	if err != nil {
		return err
	}
	_, err = io.CopyN(io.NewOffsetWriter(to, 0), io.NewSectionReader(from, 0, e.matched), e.matched)
	return err
}

// sync makes the content of e durable. That includes an unchanged file, which an earlier stream may not have synced.
func (s *staging) sync(name string, e *stagedFile) error {
	if e.synced {
		return nil
	}
	e.synced = true
	if e.copy == 0 {
		info, err := s.store.fs.Stat(s.store.path(name))
		if err == nil && info.Size() == e.matched && s.current.apply(name, op{kind: opSync}) == nil {
			return nil
		}
	}
	if err := s.makeCopy(name, e); err != nil {
		return err
	}
	return s.staged.apply(copyName(e.copy), op{kind: opSync})
}

// commit makes the snapshot the store's state. It returns the names of its files and of those it has removed.
func (s *staging) commit() ([]string, error) {
	m := manifest{Files: make(map[string]int, len(s.entries))}
	names := slices.Sorted(maps.Keys(s.entries))
	for _, name := range names {
		e := s.entries[name]
		if err := s.sync(name, e); err != nil {
			return nil, err
		}
		m.Files[name] = e.copy
	}
	if err := s.close(); err != nil {
		return nil, err
	}
	if err := m.save(s.store); err != nil {
		return nil, err
	}
	removed, err := m.install(s.store)
	return append(names, removed...), err
}
