package mirror

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/storage/state"
)

// The stream also carries the lines of the master's state.Store manifest, in their order among the changes of
// the files. So a slave's manifest is one that a power cut could have left on the master, like its files.

const generationSize = 8

func noteOp(name string, generation int64) op {
	return op{kind: opNote, name: name, data: binary.BigEndian.AppendUint64(nil, uint64(generation))}
}

func (o op) generation() int64 { return int64(binary.BigEndian.Uint64(o.data)) }

func (o op) validateNote() error {
	if len(o.data) != generationSize || o.generation() < 0 || strings.Contains(o.name, "\n") {
		return errors.New("invalid line of the manifest")
	}
	return validateName(o.name)
}

// Expect makes the source pass on the manifest of its store, and verify the files by it. The files in ignored
// are left out until their generation changes. Call it before Attach.
func (s *Source) Expect(files *state.Store, verifiers state.Verifiers, ignored []string) {
	s.verifiers = verifiers
	files.Watch(s.note)
	for _, name := range ignored {
		s.note(name, 0)
	}
}

// note records a line of the manifest. It takes no sequence number, because nothing waits for it.
func (s *Source) note(name string, generation int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.expected[name] = generation; generation == 0 {
		delete(s.expected, name)
	}
	if len(s.buffer.feeds) > 0 {
		s.buffer.add(&change{op: noteOp(name, generation), sequence: s.Sequence()})
	}
}

// Expected returns the generations that the files must have.
func (s *Source) Expected() state.Generations {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.expected)
}

// Lost returns the files that are missing, damaged or out of date. Changes wait only while it confirms a loss.
func (s *Source) Lost() []string {
	suspects := s.verifiers.Lost(s.store.fs, s.store.dir, s.Expected())
	if len(suspects) == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	expected := maps.Clone(s.expected)
	maps.DeleteFunc(expected, func(name string, _ int64) bool {
		_, suspect := slices.BinarySearch(suspects, name)
		return !suspect
	})
	return s.verifiers.Lost(s.store.fs, s.store.dir, expected)
}

// checkSnapshot returns an error if a snapshot would pass a loss on to a slave.
func (s *Source) checkSnapshot() error {
	if lost := s.Lost(); len(lost) > 0 {
		return fmt.Errorf("the master has lost %s, and does not replace a slave's state files; promote a slave that is in sync", lost[0])
	}
	return nil
}

// KeepManifest makes the target repeat the master's manifest in that of its store. Call it before Apply.
func (t *Target) KeepManifest(files *state.Store) { t.manifest = files }

func (t *Target) note(name string, generation int64) error {
	if t.manifest == nil {
		return nil
	}
	return t.manifest.Note(name, generation)
}

// install commits the staged snapshot. A power cut between its steps leaves the files unchecked until the next one.
func (t *Target) install() (names []string, err error) {
	if t.manifest == nil {
		return t.staging.commit()
	}
	if err := t.manifest.Follow(); err != nil {
		return nil, err
	}
	if names, err = t.staging.commit(); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(t.staging.expected)) {
		err = errors.Join(err, t.note(name, t.staging.expected[name]))
	}
	return names, err
}
