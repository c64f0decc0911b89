package state

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strconv"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/spool/segment"
)

const manifestName = "manifest"

// A manifest has a line for each file that was saved, with a checksum as in a journal:
//
//	5d1f00c7 000000000000002a config/topics.json
//
// The generation may be out of date, but is never too high. It is raised in place after the file is durable,
// without a sync, so a save costs no further flush. It is lowered, with a sync, before the file is removed.
// A torn or damaged line only leaves its file unchecked. Generation 0 marks a free line.
//
// It is safe for concurrent use.
type manifest struct {
	fs   segment.FS
	path string

	mu      longlock.Mutex
	entries map[string]entry
	free    map[int][]int64 // offsets of free lines, by the length of their name
	end     int64
	file    segment.File // nil until the first write
	dirty   bool         // written since the last sync
	closed  bool
	watcher func(name string, generation int64) // see Store.Watch
}

type entry struct{ generation, offset int64 }

// load reads the file, and rewrites it if it has lines that cannot be reused.
func (m *manifest) load() error {
	m.entries, m.free = map[string]entry{}, map[int][]int64{}
	data, err := m.fs.ReadFile(m.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if m.parse(data) && err == nil {
		return nil
	}
	// A power cut leaves a mixture of old and new lines, all of which are true.
	entries := m.entries
	m.entries, m.free, m.end = map[string]entry{}, map[int][]int64{}, 0
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		err = errors.Join(err, m.set(name, entries[name].generation))
	}
	if openErr := m.open(); openErr != nil {
		return errors.Join(err, openErr)
	}
	return errors.Join(err, m.file.Truncate(m.end), m.sync())
}

// parse fills the entries, and reports whether all lines are intact and name different files.
func (m *manifest) parse(data []byte) (intact bool) {
	lines, end := segment.DecodeLines(data)
	intact = end == int64(len(data))
	for _, line := range lines {
		digits, name, _ := bytes.Cut(line, []byte(" "))
		generation, err := strconv.ParseUint(string(digits), 16, 63)
		_, repeated := m.entries[string(name)]
		switch {
		case err != nil || len(digits) != generationDigits || len(name) == 0 || repeated && generation > 0:
			intact = false
		case generation == 0:
			m.free[len(name)] = append(m.free[len(name)], m.end)
		default:
			m.entries[string(name)] = entry{int64(generation), m.end}
		}
		m.end += int64(len("00000000 \n") + len(line))
	}
	return intact && m.end == end
}

func (m *manifest) generation(name string) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.entries[name].generation
}

// names returns the files for which keep is true.
func (m *manifest) names(keep func(name string) bool) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.entries)), func(name string) bool { return !keep(name) })
}

// raise notes that a generation is durable. A failed write only leaves the line out of date.
func (m *manifest) raise(name string, generation int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if generation > m.entries[name].generation {
		_ = m.set(name, generation)
		m.changed(name, generation)
	}
}

// lower durably notes that files may have no more than a generation. After an error, a later call tries again.
func (m *manifest) lower(generation int64, names ...string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	var err error
	before := map[string]entry{}
	for _, name := range names {
		if e := m.entries[name]; e.generation > generation && err == nil {
			before[name], err = e, m.set(name, generation)
		}
	}
	if len(before) > 0 && err == nil {
		err = m.sync()
	}
	if err != nil {
		maps.Copy(m.entries, before)
		return fmt.Errorf("cannot update %s: %w", m.path, err)
	}
	for name, e := range before {
		m.changed(name, generation)
		if generation == 0 {
			delete(m.entries, name)
			m.free[len(name)] = append(m.free[len(name)], e.offset)
		}
	}
	return nil
}

// set writes the line of a file.
func (m *manifest) set(name string, generation int64) error {
	line := segment.AppendLine(nil, fmt.Appendf(nil, "%0*x %s", generationDigits, generation, name))
	e, listed := m.entries[name]
	if free := m.free[len(name)]; !listed && len(free) > 0 {
		e.offset, m.free[len(name)] = free[len(free)-1], free[:len(free)-1]
	} else if !listed {
		e.offset, m.end = m.end, m.end+int64(len(line))
	}
	m.entries[name] = entry{generation, e.offset}
	if err := m.open(); err != nil {
		return err
	}
	m.dirty = true
	_, err := m.file.WriteAt(line, e.offset)
	return err
}

func (m *manifest) open() error {
	if m.closed {
		return fs.ErrClosed
	} else if m.file != nil {
		return nil
	}
	file, err := m.fs.Open(m.path)
	if errors.Is(err, fs.ErrNotExist) {
		file, err = m.fs.Create(m.path)
	}
	if err == nil {
		m.file = file
	}
	return err
}

func (m *manifest) sync() error {
	err := m.file.Sync()
	m.dirty = err != nil
	return err
}

// flush makes the raised generations durable. A failure only leaves lines out of date.
func (m *manifest) flush() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.file != nil && m.dirty {
		_ = m.sync()
	}
}

func (m *manifest) close() {
	m.flush()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.file != nil {
		_ = m.file.Close() // nothing depends on it
	}
	m.file, m.closed = nil, true
}
