package mirror

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/storage/state"
)

func TestInvalidStreamsAreRejected(t *testing.T) {
	begin, commit := op{kind: opBegin}, op{kind: opCommit}
	edge := op{kind: opCreate, name: "edge.json"}
	for _, c := range []struct {
		data []byte
		want string
	}{
		{encode(edge), "does not begin with a snapshot"},
		{encode(begin, begin), "not allowed within a snapshot"},
		{encode(begin, commit, commit), "already complete"},
		{encode(begin, edge)[:20], "cut short"},
		{encode(op{kind: 99}), "unknown operation 99"},
		{encode(begin, op{kind: opCreate, name: "../edge.json"}), "not a replicated file"},
		{encode(begin, commit, op{kind: opRemove, name: "replica.json"}), "not a replicated file"},
		{encode(begin, commit, edge, op{kind: opRename, name: "edge.json", data: []byte("lanes/../replica.json")}), "not a replicated file"},
		{encode(begin, commit, op{kind: opSyncDir, name: ".."}), "not a directory with replicated files"},
		{encode(begin, edge, op{kind: opTruncate, name: "edge.json", offset: -1}), "out of range"},
		{encode(begin, op{kind: opWrite, name: "edge.json"}), "does not exist"},
	} {
		local := files{"replica.json": "local"}
		dir := newDir(t, local)
		target := NewTarget(fastFS(), dir, nil)
		if err := target.Apply(c.data); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
		if target.Apply(encode(op{kind: opBarrier})) == nil {
			t.Errorf("the target continues after %q", c.want)
		}
		must(t, target.Close())
		got := allFiles(t, dir)
		delete(got, "edge.json")
		wantFiles(t, "the slave", got, local)
	}
}

// A name that the file system rejects must fail before the commit, or no recovery could install the snapshot.
func TestImpossibleNamesAreRejectedBeforeTheCommit(t *testing.T) {
	for _, name := range []string{"lanes/a\x00", "lanes/" + strings.Repeat("a", 256)} {
		dir := t.TempDir()
		target := NewTarget(fastFS(), dir, nil)
		if target.Apply(encode(op{kind: opBegin}, op{kind: opCreate, name: name}, op{kind: opCommit})) == nil {
			t.Errorf("%q was accepted", name)
		}
		must(t, target.Close())
	}
}

func TestDamagedManifestDeletesNothing(t *testing.T) {
	for _, text := range []string{"", "{}", `{"crc32":"00000000","files":{}}`, `{"files":{"replica.json":1}}`} {
		content := files{"edge.json": "old", manifestFile: text, copyName(1): "new"}
		dir := newDir(t, content)
		if err := Recover(fastFS(), dir); err == nil || !strings.Contains(err.Error(), "damaged manifest") {
			t.Errorf("manifest %q: %v", text, err)
		}
		wantFiles(t, "the slave", allFiles(t, dir), content)
	}
}

// No stream may panic, touch a file that is not Replicated, or leave a store that cannot be recovered.
func FuzzApply(f *testing.F) {
	changes := encode(
		op{kind: opCreate, name: "edge.json"}, op{kind: opWrite, name: "edge.json", data: []byte("ol")},
		op{kind: opTruncate, name: "edge.json", offset: 9}, op{kind: opSync, name: "edge.json"},
		op{kind: opRename, name: "edge.json", data: []byte("lanes/a")}, op{kind: opRemove, name: "cursors.at"}, noteOp("edge.json", 3),
	)
	f.Add(changes, changes)
	f.Add([]byte{}, encode(op{kind: opSyncDir, name: "."}, op{kind: opBarrier}))
	f.Fuzz(func(t *testing.T, snapshot, live []byte) {
		untouched := files{"edge.json": "outside", "store/replica.json": "local", "store/commitlog/0": "log"}
		root := newDir(t, untouched)
		dir := filepath.Join(root, "store")
		must(t, os.WriteFile(filepath.Join(dir, "edge.json"), []byte("old"), 0o644))
		target := NewTarget(fastFS(), dir, func(rel string) { must(t, validateName(rel)) })
		for _, data := range [][]byte{encode(op{kind: opBegin}), snapshot, encode(op{kind: opCommit}), live} {
			if target.Apply(data) != nil {
				break
			}
		}
		must(t, target.Close())
		must(t, Recover(fastFS(), dir))
		must(t, fs.WalkDir(os.DirFS(dir), ".", func(rel string, e fs.DirEntry, err error) error {
			if err == nil && !e.IsDir() && state.IsReplicated(rel) {
				return os.Remove(filepath.Join(dir, rel)) // it may be huge and sparse
			}
			return err
		}))
		wantFiles(t, "the directory", allFiles(t, root), untouched)
	})
}
