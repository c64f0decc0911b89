package held

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/spool/segment"
)

// partName is the file that is being written.
const partName = "part"

// A Set is the files of one store. It keeps none open. One goroutine at a time may change
// it, while any number read.
type Set struct {
	fs  segment.FS
	dir string
	// strays are on disk and not in the set. They go before anything else changes: the next
	// Open might take them for files that count.
	strays []File

	mu     sync.Mutex
	files  []File     // ascending; replaced, never changed
	mapped []*Mapping // those that the set itself holds, the one used last at the end
	closed bool
}

// Open lists the files of the store in a directory, and removes what a crash left over.
func Open(fsys segment.FS, store string) (*Set, error) {
	s := &Set{fs: fsys, dir: filepath.Join(store, Dir)}
	entries, err := fsys.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err == nil { // a process that was killed may have left names that are not durable
		err = fsys.SyncDir(s.dir)
	}
	if err != nil {
		return nil, err
	}
	s.files, s.strays = List(entries)
	return s, errors.Join(s.remove(partName), s.removeStrays())
}

// Files returns the files in order. The slice must not be changed.
func (s *Set) Files() []File {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.files
}

// Bytes is the size of all files together.
func (s *Set) Bytes() (n int64) {
	for _, f := range s.Files() {
		n += f.Size()
	}
	return n
}

// Put writes f, durably, and removes the files within its range. It must differ from them
// in range or be smaller. Without bytes it is not written. After an error the set has
// either f or those files. If f.Compressed is not 0, the file is compressed and gets its real size.
func (s *Set) Put(f File, records Source) error {
	if err := s.removeStrays(); err != nil {
		return err
	}
	if f.Bytes > 0 {
		if err := s.create(&f, records); err != nil {
			s.strays = append(s.strays, f)
			return fmt.Errorf("write %s: %w", filepath.Join(s.dir, f.Name()), errors.Join(err, s.remove(partName)))
		}
	}
	s.strays = s.replace(f)
	return s.removeStrays()
}

func (s *Set) create(f *File, records Source) error {
	if len(s.Files()) == 0 {
		if err := errors.Join(s.fs.MkdirAll(s.dir), s.fs.SyncDir(filepath.Dir(s.dir))); err != nil {
			return err
		}
	}
	part := filepath.Join(s.dir, partName)
	out, err := s.fs.Create(part)
	if err != nil {
		return err
	}
	*f, err = write(out, *f, records)
	if err := errors.Join(err, out.Close()); err != nil {
		return err
	}
	if err := s.fs.Rename(part, filepath.Join(s.dir, f.Name())); err != nil {
		return err
	}
	return s.fs.SyncDir(s.dir)
}

// replace shows readers f in the place of the files that it returns.
func (s *Set) replace(f File) (old []File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	from, _ := Search(s.files, f.From)
	to, _ := Search(s.files, f.To)
	old = slices.Clone(s.files[from:to])
	s.files = slices.Concat(s.files[:from], s.files[to:])
	if f.Bytes > 0 {
		s.files = slices.Insert(s.files, from, f)
	}
	s.unkeepLocked(func(m *Mapping) bool { return slices.Contains(old, m.File) })
	return old
}

func (s *Set) removeStrays() error {
	if len(s.strays) == 0 {
		return nil
	}
	for _, f := range s.strays {
		if err := s.remove(f.Name()); err != nil {
			return err
		}
	}
	if err := s.fs.SyncDir(s.dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.strays = nil
	return nil
}

func (s *Set) remove(name string) error {
	if err := s.fs.Remove(filepath.Join(s.dir, name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Close lets go of all mappings. Readers may go on until they release theirs.
func (s *Set) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.unkeepLocked(func(*Mapping) bool { return true })
}
