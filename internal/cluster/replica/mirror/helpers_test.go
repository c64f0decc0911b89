package mirror

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// files maps relative paths to contents.
type files map[string]string

func (f files) String() string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(f)) {
		fmt.Fprintf(&b, "\n  %s: %d bytes, %.20q", name, len(f[name]), f[name])
	}
	return b.String()
}

// newDir returns a temporary directory with the given files.
func newDir(t testing.TB, content files) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range content {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	return dir
}

func allFiles(t testing.TB, dir string) files {
	t.Helper()
	found := files{}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(rel string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		data, err := os.ReadFile(filepath.Join(dir, rel))
		found[rel] = string(data)
		return err
	}))
	return found
}

func stateOf(t testing.TB, dir string) files {
	t.Helper()
	found := allFiles(t, dir)
	maps.DeleteFunc(found, func(name, _ string) bool { return !state.IsReplicated(name) })
	return found
}

func wantFiles(t testing.TB, what string, got, want files) {
	t.Helper()
	if !maps.Equal(got, want) {
		t.Fatalf("%s has:%v\nwant:%v", what, got, want)
	}
}

func newFaultFS(t testing.TB, dir string) *faultfs.FS {
	t.Helper()
	fsys, err := faultfs.New(dir)
	must(t, err)
	return fsys
}

// noSyncFS is the operating system's file system without the cost of syncs.
type noSyncFS struct{ segment.FS }

type noSyncFile struct{ segment.File }

func fastFS() segment.FS               { return noSyncFS{segment.OS()} }
func (noSyncFS) SyncDir(string) error  { return nil }
func (noSyncFile) Sync() error         { return nil }
func (f noSyncFS) Private() segment.FS { return noSyncFS{segment.Private(f.FS)} }

func (f noSyncFS) Create(name string) (segment.File, error) {
	file, err := f.FS.Create(name)
	return noSyncFile{file}, err
}

func (f noSyncFS) Open(name string) (segment.File, error) {
	file, err := f.FS.Open(name)
	return noSyncFile{file}, err
}

// newMaster returns a source on a store with the given files.
func newMaster(t testing.TB, content files) *Source {
	t.Helper()
	s := NewSource(fastFS(), newDir(t, content))
	for _, dir := range replicatedDirs {
		must(t, s.MkdirAll(s.store.path(dir)))
	}
	return s
}

// A slave connects a feed to a target.
type slave struct {
	t        testing.TB
	dir      string
	feed     *Feed
	target   *Target
	sequence uint64 // of the last chunk
	reported []string
}

func attach(t testing.TB, s *Source, fsys segment.FS, dir string) *slave {
	sl := &slave{t: t, dir: dir, feed: s.Attach(func() {})}
	sl.target = NewTarget(fsys, dir, func(rel string) { sl.reported = append(sl.reported, rel) })
	t.Cleanup(func() {
		sl.feed.Close()
		must(t, sl.target.Close())
	})
	return sl
}

// attachEmpty returns a slave that began empty and has installed its snapshot.
func attachEmpty(t testing.TB, s *Source) *slave {
	sl := attach(t, s, fastFS(), t.TempDir())
	sl.drain()
	return sl
}

// step applies one chunk, if there is one.
func (sl *slave) step() bool {
	sl.t.Helper()
	c, ok, err := sl.feed.Next()
	must(sl.t, err)
	if !ok {
		return false
	}
	if len(c.Data) > maxChunkSize || c.Sequence < sl.sequence {
		sl.t.Fatalf("chunk of %d bytes with sequence %d after %d", len(c.Data), c.Sequence, sl.sequence)
	}
	must(sl.t, sl.target.Apply(c.Data))
	sl.sequence = c.Sequence
	return true
}

func (sl *slave) drain() {
	sl.t.Helper()
	for sl.step() {
	}
}

// wantCopy drains the feed and compares the slave with the master.
func (sl *slave) wantCopy() {
	sl.t.Helper()
	sl.drain()
	s := sl.feed.source
	wantFiles(sl.t, "the slave", stateOf(sl.t, sl.dir), stateOf(sl.t, s.store.dir))
	if sl.sequence != s.Sequence() {
		sl.t.Fatalf("the slave is at sequence %d, want %d", sl.sequence, s.Sequence())
	}
}

func stateFile(s *Source, rel string) *segment.StateFile {
	return segment.NewStateFile(s, s.store.path(rel))
}

// createFile creates a file on the master that stays open until the test ends.
func createFile(t testing.TB, s *Source, rel string) segment.File {
	t.Helper()
	file, err := s.Create(s.store.path(rel))
	must(t, err)
	t.Cleanup(func() { _ = file.Close() }) // the test may have closed it
	return file
}

func writeAt(t testing.TB, file segment.File, data []byte, off int64) {
	t.Helper()
	_, err := file.WriteAt(data, off)
	must(t, err)
}

// pattern returns size bytes that depend on seed and position.
func pattern(seed uint64, size int) []byte {
	rng := rand.New(rand.NewPCG(seed, 0))
	period := make([]byte, min(size, 1021))
	for i := range period {
		period[i] = byte(rng.Uint32())
	}
	return bytes.Repeat(period, size/1021+1)[:size]
}

func encode(ops ...op) (data []byte) {
	for _, o := range ops {
		data = o.appendTo(data)
	}
	return data
}
