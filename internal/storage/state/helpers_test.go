package state

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/spool/segment"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openStore(t testing.TB, fsys segment.FS, root string) *Store {
	t.Helper()
	s, err := OpenStore(fsys, root, false, slog.New(slog.DiscardHandler))
	must(t, err)
	t.Cleanup(s.Close)
	return s
}

func subjects(s *Store) string {
	var all []string
	for _, p := range s.Problems() {
		all = append(all, p.Subject)
	}
	return strings.Join(all, " ")
}

// snapshotNames returns a name for each spec that a File can have and whose loss is reported.
func snapshotNames() (names []string) {
	for _, spec := range specs {
		if spec.Policy != Rebuild && spec.Name != problemsName {
			names = append(names, strings.ReplaceAll(spec.Name, "*", "x"))
		}
	}
	return names
}

// A counter is a state whose changes count up.
type counter struct {
	file *Journaled
	N    int    `json:"n"`
	Pad  string `json:"pad,omitempty"`
}

// The sizes from which a counter uses its journal.
const (
	snapshotsOnly = 1 << 20
	withJournal   = 30
)

func openCounter(s *Store, name string, small int) (*counter, error) {
	path := filepath.Join(s.root, name)
	if err := s.fs.MkdirAll(filepath.Dir(path)); err != nil {
		return nil, err
	}
	c := &counter{file: NewJournaled(s.On(s.fs), path, nil), Pad: strings.Repeat("p", 100)}
	c.file.Small = small
	decode := func(data []byte) error { return json.Unmarshal(data, c) }
	found, err := c.file.Open((*File).Load, decode, decode)
	if !found {
		c.N = 0
	}
	return c, err
}

func (c *counter) add() error {
	next := *c
	next.N++
	err := c.file.Save(Bytes(fmt.Appendf(nil, `{"n":%d}`, next.N)), func() Text { return JSON(next) })
	if err == nil {
		c.N++
	}
	return err
}

// writeUnsealed writes a counter and its backup as an earlier release does.
func writeUnsealed(t testing.TB, path string, n int) {
	must(t, os.MkdirAll(filepath.Dir(path), 0o750))
	must(t, os.WriteFile(path, fmt.Appendf(nil, `{"n":%d}`, n), 0o600))
	must(t, os.WriteFile(path+".bak", fmt.Appendf(nil, `{"n":%d}`, n-1), 0o600))
}

// unsyncedFS spares tests that cut no power the cost of flushing.
type unsyncedFS struct{ segment.FS }

type unsyncedFile struct{ segment.File }

func (unsyncedFS) SyncDir(string) error { return nil }
func (unsyncedFile) Sync() error        { return nil }

func (f unsyncedFS) Create(name string) (segment.File, error) { return unsynced(f.FS.Create(name)) }
func (f unsyncedFS) Open(name string) (segment.File, error)   { return unsynced(f.FS.Open(name)) }

func unsynced(file segment.File, err error) (segment.File, error) {
	if err != nil {
		return nil, err
	}
	return unsyncedFile{file}, nil
}

var quickFS = unsyncedFS{segment.OS()}

func copyDir(t testing.TB, from string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "copy")
	must(t, os.CopyFS(to, os.DirFS(from)))
	return to
}
