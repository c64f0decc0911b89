package held

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/sluicemq/sluice/spool/segment"
)

// maxKept is how many files stay mapped while nobody reads them.
const maxKept = 4

// ErrNoFile tells that no file covers a log offset.
var ErrNoFile = errors.New("no file of held records covers it")

// A Mapping is the content of a file in memory, good until Release even if the file goes.
type Mapping struct {
	Content
	fs   segment.FS
	refs atomic.Int64
}

// Acquire maps the file that covers a log offset. It fails with ErrNoFile, with fs.ErrClosed
// after Close, or with the error of mapping.
func (s *Set) Acquire(offset int64) (m *Mapping, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, ok := Search(s.files, offset)
	if !ok {
		return nil, ErrNoFile
	}
	if s.closed {
		return nil, fs.ErrClosed
	}
	if k := slices.IndexFunc(s.mapped, func(m *Mapping) bool { return m.File == s.files[i] }); k >= 0 {
		m = s.mapped[k]
		s.mapped = slices.Delete(s.mapped, k, k+1)
	} else if m, err = s.mapFile(s.files[i]); err != nil {
		return nil, err
	}
	m.refs.Add(1)
	s.mapped = append(s.mapped, m)
	over := len(s.mapped) - maxKept
	s.unkeepLocked(func(m *Mapping) bool {
		if over <= 0 || m.refs.Load() > 1 {
			return false
		}
		over--
		return true
	})
	return m, nil
}

// mapFile returns a mapping that the set holds. A file that somebody removed is an empty one.
func (s *Set) mapFile(f File) (*Mapping, error) {
	m := &Mapping{Content: f.Content(nil), fs: s.fs}
	m.refs.Store(1)
	in, err := s.fs.Open(filepath.Join(s.dir, f.Name()))
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	}
	if err != nil {
		return nil, err
	}
	defer in.Close()
	var data []byte
	size, err := in.Size()
	if err == nil && size > 0 {
		data, err = in.Map(min(size, f.Size()))
	}
	m.Content = f.Content(data)
	m.mapped = data
	return m, err
}

// Release ends what one Acquire began.
func (m *Mapping) Release() {
	if m.refs.Add(-1) == 0 && m.mapped != nil {
		_ = m.fs.Unmap(m.mapped) // nothing is left to do for a range that cannot be unmapped
	}
}

// unkeepLocked gives up the set's own hold on some mappings.
func (s *Set) unkeepLocked(which func(*Mapping) bool) {
	s.mapped = slices.DeleteFunc(s.mapped, func(m *Mapping) bool {
		if !which(m) {
			return false
		}
		m.Release()
		return true
	})
}
