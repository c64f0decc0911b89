package mirror

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// A mutator makes random changes through a source, also through handles whose files were renamed or removed.
type mutator struct {
	source  *Source
	rng     *rand.Rand
	names   []string
	handles []segment.File
}

func newMutator(s *Source, seed uint64, prefix string) *mutator {
	m := &mutator{source: s, rng: rand.New(rand.NewPCG(seed, 1))}
	for i := range 6 {
		m.names = append(m.names, fmt.Sprintf("%s%d", prefix, i))
	}
	return m
}

func (m *mutator) path() string { return m.source.store.path(m.names[m.rng.IntN(len(m.names))]) }

func (m *mutator) step() (err error) {
	switch choice := m.rng.IntN(12); {
	case choice < 3 || len(m.handles) == 0:
		err = m.open()
	case choice < 5:
		err = m.source.Rename(m.path(), m.path())
	case choice < 6:
		err = m.source.Remove(m.path())
	case choice < 7:
		err = m.handles[m.rng.IntN(len(m.handles))].Truncate(m.rng.Int64N(2 * maxChunkSize))
	case choice < 8:
		err = m.handles[m.rng.IntN(len(m.handles))].Sync()
	default:
		_, err = m.handles[m.rng.IntN(len(m.handles))].WriteAt(pattern(m.rng.Uint64(), m.rng.IntN(2000)), m.rng.Int64N(2*maxChunkSize))
	}
	return state.IgnoreMissing(err)
}

func (m *mutator) open() error {
	path := m.path()
	f, err := m.source.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = m.source.Create(path)
	}
	if err != nil {
		return err
	}
	if m.handles = append(m.handles, f); len(m.handles) > 4 {
		f, m.handles = m.handles[0], m.handles[1:]
		return f.Close()
	}
	return nil
}

func (m *mutator) close() (err error) {
	for _, f := range m.handles {
		err = errors.Join(err, f.Close())
	}
	return err
}

func largeFiles(prefix string) files {
	content := files{}
	for i := range 5 {
		content[fmt.Sprintf("%s%d", prefix, i)] = string(pattern(uint64(i), maxChunkSize*3/2))
	}
	return content
}

// The slave keeps its old files until the snapshot is complete, and has the master's after every later chunk.
func TestFilesChangeDuringASnapshot(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(30) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newMaster(t, largeFiles("dead-letters/"))
			old := largeFiles("dead-letters/")
			old["dead-letters/1"] += "longer"
			old["dead-letters/2"] = old["dead-letters/2"][:maxChunkSize+9]
			old["dead-letters/3"] = old["dead-letters/3"][:maxChunkSize+9] + "differs" + old["dead-letters/3"]
			old["lanes/stale"] = "x"
			sl := attach(t, s, fastFS(), newDir(t, old))
			m := newMutator(s, seed, "dead-letters/")
			for live := 0; live < 4; {
				for range m.rng.IntN(6) {
					must(t, m.step())
				}
				if sl.step(); sl.sequence == 0 {
					wantFiles(t, "the slave, during the snapshot,", stateOf(t, sl.dir), old)
					continue
				}
				live++
				sl.wantCopy()
			}
			must(t, m.close())
			if len(s.inodes) != 0 {
				t.Errorf("%d files are still open", len(s.inodes))
			}
		})
	}
}

func TestConcurrentWritersAndSlaves(t *testing.T) {
	fixture.Slow(t)
	content := largeFiles("dead-letters/")
	maps.Copy(content, largeFiles("lanes/"))
	s := newMaster(t, content)
	slaves := []*slave{attach(t, s, fastFS(), t.TempDir())}
	var writers sync.WaitGroup
	for seed, prefix := range []string{"dead-letters/", "dead-letters/", "lanes/"} {
		writers.Go(func() {
			m := newMutator(s, uint64(seed), prefix)
			for range 500 { // less than the buffer holds, however slow the slaves are
				if err := m.step(); err != nil && !errors.Is(err, fs.ErrExist) {
					t.Error(err)
				}
			}
			if err := m.close(); err != nil {
				t.Error(err)
			}
		})
	}
	for i := range 60 {
		if i == 5 || i == 20 {
			slaves = append(slaves, attach(t, s, fastFS(), t.TempDir()))
		}
		for _, sl := range slaves {
			sl.step()
		}
	}
	writers.Wait()
	for _, sl := range slaves {
		sl.wantCopy()
	}
	wantEmptyBuffer(t, s)
}

func TestSnapshotWritesOnlyChangedFiles(t *testing.T) {
	content := largeFiles("dead-letters/")
	dir := newDir(t, content)
	content["dead-letters/2"] = "changed"
	fsys, written := newFaultFS(t, dir), 0
	fsys.SetHook(func(o faultfs.Op) *faultfs.Fault {
		if o.Kind == faultfs.Write && !strings.Contains(o.Name, manifestFile) {
			written += o.Len
		}
		return nil
	})
	attach(t, newMaster(t, content), fsys, dir).wantCopy()
	if written != len("changed") {
		t.Errorf("the slave wrote %d bytes", written)
	}
}

func TestClosingDiscardsAnIncompleteSnapshot(t *testing.T) {
	old := files{"edge.json": "old", "timer/1-2": "index"}
	sl := attach(t, newMaster(t, largeFiles("lanes/")), fastFS(), newDir(t, old))
	sl.step()
	must(t, sl.target.Close())
	wantFiles(t, "the slave", allFiles(t, sl.dir), old)
}
