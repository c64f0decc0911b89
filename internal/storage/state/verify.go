package state

import (
	"bytes"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/spool/segment"
)

// Generations are lines of a manifest: the generation that each file has reached, by its name in the store.
type Generations map[string]int64

// A Verifier reports whether the file at path is whole and has reached a generation. It changes nothing, and
// accepts all that a power cut can leave. An error means that it cannot tell.
type Verifier func(fsys segment.FS, path string, generation int64) (intact bool, err error)

// Verifiers has those of the files with a binary format, by Spec.Name.
type Verifiers map[string]Verifier

// Lost returns the sorted names of the files in root that are missing, damaged or below their generation.
// It leaves out those that it cannot verify. The result is exact only if no file changes meanwhile.
func (v Verifiers) Lost(fsys segment.FS, root string, expected Generations) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(expected)) {
		spec, _ := Lookup(name)
		verify := v[spec.Name]
		if strings.HasSuffix(name, ".json") {
			verify = verifyJSON
		}
		if verify == nil {
			continue
		}
		if intact, err := verify(fsys, filepath.Join(root, filepath.FromSlash(name)), expected[name]); !intact && err == nil {
			names = append(names, name)
		}
	}
	return names
}

// verifyJSON is the Verifier of a File or a Journaled. It checks sums and decodes nothing.
func verifyJSON(fsys segment.FS, path string, generation int64) (bool, error) {
	j := NewJournaled(fsys, path, nil)
	read := func(f *File, parse func([]byte) error) (bool, error) { return f.read(parse, generation) }
	_, err := j.Open(read, checkBraces, func([]byte) error { return nil })
	if j.file.loss != nil {
		return false, nil
	}
	return j.file.sealed > 0 || generation <= unsealed, err
}

func checkBraces(data []byte) error {
	if text := bytes.TrimSpace(data); !bytes.HasPrefix(text, []byte("{")) || !bytes.HasSuffix(text, []byte("}")) {
		return errors.New("it is no JSON object")
	}
	return nil
}

// IsReplicated reports whether a master copies the file with this path, relative to its store, to its slaves.
func IsReplicated(rel string) bool {
	spec, _ := Lookup(rel)
	return spec.Class == Replicated
}

// ReadReplicated returns what the manifest of a store that is not open expects of the Replicated files.
// found is false if there is no manifest, or nothing is left of it.
func ReadReplicated(fsys segment.FS, root string) (expected Generations, found bool) {
	m := manifest{entries: map[string]entry{}, free: map[int][]int64{}}
	data, _ := fsys.ReadFile(filepath.Join(root, manifestName)) // an unreadable one is as good as none
	m.parse(data)
	return m.replicated(), len(m.entries) > 0
}

// replicated needs the manifest's lock.
func (m *manifest) replicated() Generations {
	expected := Generations{}
	for name, e := range m.entries {
		if IsReplicated(name) {
			expected[name] = e.generation
		}
	}
	return expected
}

// Replicated returns what the manifest expects of the Replicated files.
func (s *Store) Replicated() Generations {
	s.manifest.mu.Lock()
	defer s.manifest.mu.Unlock()
	return s.manifest.replicated()
}

// Watch calls note with the generation of each Replicated file, and then with each change of one: after the
// file has durably reached a higher one, and before it falls to a lower one. 0 says that the file is no longer
// expected. note is called with the manifest's lock held, and replaces that of an earlier call.
func (s *Store) Watch(note func(name string, generation int64)) {
	m := &s.manifest
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, generation := range m.replicated() {
		note(name, generation)
	}
	m.watcher = note
}

// changed tells the watcher, if there is one, of a new generation. It needs the manifest's lock.
func (m *manifest) changed(name string, generation int64) {
	if m.watcher != nil && IsReplicated(name) {
		m.watcher(name, generation)
	}
}

// Note repeats a change that Watch has reported for the master's store. A lower generation is durable when it returns.
func (s *Store) Note(name string, generation int64) error {
	s.manifest.raise(name, generation)
	return s.manifest.lower(generation, name)
}

// Anchor makes the manifest durable, with a line for itself. ReadReplicated then finds it after any power cut.
func (s *Store) Anchor() error {
	m := &s.manifest
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.set(manifestName, exists); err != nil {
		return err
	}
	if err := m.sync(); err != nil {
		return err
	}
	return s.fs.SyncDir(s.root)
}
