package overlay

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
)

// snapshot is every file below dir.
func snapshot(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		name, _ := filepath.Rel(dir, path)
		files[name] = string(data)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// seen is what a file system shows of the same.
func seen(t *testing.T, fsys segment.FS, root string) map[string]string {
	t.Helper()
	files := map[string]string{}
	var visit func(dir string)
	visit = func(dir string) {
		entries, err := fsys.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			path := filepath.Join(dir, e.Name())
			if e.IsDir() {
				visit(path)
				continue
			}
			data, err := fsys.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			info, err := fsys.Stat(path)
			if err != nil || info.Size() != int64(len(data)) || info.Name() != e.Name() {
				t.Fatalf("%s: Stat says %v, %d bytes were read: %v", path, info, len(data), err)
			}
			name, _ := filepath.Rel(root, path)
			files[name] = string(data)
		}
	}
	visit(root)
	return files
}

func fill(t *testing.T, dir string, r *rand.Rand) {
	t.Helper()
	for i := range 6 {
		data := make([]byte, r.IntN(5*pageSize))
		for j := range data {
			data[j] = byte(r.Uint32())
		}
		path := filepath.Join(dir, fmt.Sprintf("d%d", i%2), fmt.Sprintf("f%d", i))
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, data, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
}

// step does the same change, drawn from r, to a file system, and returns what
// the calls answer.
func step(fsys segment.FS, root string, r *rand.Rand) string {
	path := func() string {
		return filepath.Join(root, fmt.Sprintf("d%d", r.IntN(3)), fmt.Sprintf("f%d", r.IntN(8)))
	}
	kind := func(err error) string {
		switch {
		case err == nil:
			return "ok"
		case errors.Is(err, fs.ErrNotExist):
			return "none"
		case errors.Is(err, fs.ErrExist):
			return "exists"
		}
		return "failed"
	}
	switch r.IntN(8) {
	case 0:
		f, err := fsys.Create(path())
		if err == nil {
			f.Close()
		}
		return kind(err)
	case 1:
		return kind(fsys.Remove(path()))
	case 2:
		return kind(fsys.Rename(path(), path()))
	case 3:
		if r.IntN(4) > 0 {
			return ""
		}
		return kind(fsys.RemoveAll(filepath.Join(root, fmt.Sprintf("d%d", r.IntN(3)))))
	case 4:
		return kind(fsys.MkdirAll(filepath.Join(root, fmt.Sprintf("d%d", r.IntN(3)))))
	}
	f, err := fsys.Open(path())
	at, size, n := r.Int64N(6*pageSize), r.Int64N(6*pageSize), r.IntN(2*pageSize)
	text := bytes.Repeat([]byte{byte(r.IntN(3))}, n) // 0 as well: pages of zeros
	if err != nil {
		return kind(err)
	}
	defer f.Close()
	if r.IntN(3) == 0 {
		err := f.Truncate(size)
		return kind(err)
	}
	return mappedWrite(fsys, f, text, at)
}

// mappedWrite writes while the file is mapped: the bytes show in the mapping.
func mappedWrite(fsys segment.FS, f segment.File, text []byte, at int64) string {
	size, _ := f.Size()
	var m []byte
	if size > 0 {
		var err error
		if m, err = f.Map(size); err != nil {
			return err.Error()
		}
		defer func() { _ = fsys.Unmap(m) }()
	}
	_, err := f.WriteAt(text, at)
	whole := make([]byte, size)
	if _, readErr := f.ReadAt(whole, 0); err != nil || readErr != nil || !bytes.Equal(whole, m) {
		return fmt.Sprintf("mapping and file differ: %v %v", err, readErr)
	}
	return "ok"
}

// TestLooksLikeTheRealThing does the same changes to a real directory and to an
// overlay over a copy of it: both look the same all the time, and the copy stays
// as it was.
func TestLooksLikeTheRealThing(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(30) {
		real, under := t.TempDir(), t.TempDir()
		fill(t, real, rand.New(rand.NewPCG(seed, 1)))
		fill(t, under, rand.New(rand.NewPCG(seed, 1)))
		before := snapshot(t, under)
		over := New()
		a, b := rand.New(rand.NewPCG(seed, 2)), rand.New(rand.NewPCG(seed, 2))
		for i := range 200 {
			want, got := step(segment.OS(), real, a), step(over, under, b)
			if want != got {
				t.Fatalf("seed %d step %d: really %q, overlaid %q", seed, i, want, got)
			}
			if want, got := snapshot(t, real), seen(t, over, under); !maps.Equal(want, got) {
				t.Fatalf("seed %d step %d (%s): the directories differ", seed, i, want)
			}
		}
		if !maps.Equal(before, snapshot(t, under)) {
			t.Fatalf("seed %d: files on disk changed", seed)
		}
	}
}

// TestUnchangedPagesTakeNoMemory writes what is there already, and zeros.
func TestUnchangedPagesTakeNoMemory(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	data := bytes.Repeat([]byte("x"), 10*pageSize)
	if err := os.WriteFile(path, data, 0o644); err != nil {
		t.Fatal(err)
	}
	over := New()
	f, err := over.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(data, 0); err != nil {
		t.Fatal(err)
	}
	if c := over.Changes(); len(c) != 0 {
		t.Errorf("the same bytes again are a change: %+v", c)
	}
	if _, err := f.WriteAt([]byte("y"), 5*pageSize+7); err != nil {
		t.Fatal(err)
	}
	if c := over.Changes(); len(c) != 1 || c[0] != (Change{Path: path, Bytes: pageSize}) {
		t.Errorf("one byte in one page: %+v", c)
	}
}

// TestBadPageIsReplaced: a page that cannot be read can be written as a whole,
// and is good from then on.
func TestBadPageIsReplaced(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(path, make([]byte, 3*pageSize), 0o644); err != nil {
		t.Fatal(err)
	}
	over := New()
	f, err := over.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	m, err := f.Map(3 * pageSize)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = over.Unmap(m) }()
	if err := unix.Mprotect(m[pageSize:2*pageSize], unix.PROT_NONE); err != nil {
		t.Fatal(err)
	}
	want := bytes.Repeat([]byte("z"), pageSize)
	if _, err := f.WriteAt(want, pageSize); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(m[pageSize:2*pageSize], want) {
		t.Error("the mapping does not show what was written")
	}
}

func TestLockExcludesInTheOverlay(t *testing.T) {
	over := New()
	path := filepath.Join(t.TempDir(), "lock")
	l, err := over.Lock(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := over.Lock(path); !errors.Is(err, segment.ErrLocked) {
		t.Errorf("second lock: %v", err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := over.Lock(path); err != nil {
		t.Errorf("lock after release: %v", err)
	}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a lock file was made on disk: %v", err)
	}
}
