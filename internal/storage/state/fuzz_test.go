package state

import (
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/spool/segment"
)

func generations(m *manifest) map[string]int64 {
	all := map[string]int64{}
	for name, e := range m.entries {
		all[name] = e.generation
	}
	return all
}

// Whatever a manifest has, it takes further lines and keeps them.
func FuzzManifest(f *testing.F) {
	line := func(text string) []byte { return segment.AppendLine(nil, []byte(text)) }
	f.Add(slices.Concat(line("0000000000000002 a"), line("0000000000000000 old"), line("0000000000000003 b")))
	f.Add(slices.Concat(line("0000000000000002 a"), []byte("torn\n"), line("0000000000000003 a"), line("5 c"), []byte("end")))
	f.Fuzz(func(t *testing.T, data []byte) {
		path := filepath.Join(t.TempDir(), manifestName)
		must(t, os.WriteFile(path, data, 0o600))
		m := &manifest{fs: quickFS, path: path}
		must(t, m.load())
		m.raise("new", 7)
		must(t, m.lower(0, "a"))
		m.raise("z", 1)
		m.close()
		again := &manifest{fs: quickFS, path: path}
		must(t, again.load())
		again.close()
		if !maps.Equal(generations(m), generations(again)) || again.generation("new") < 7 || again.generation("a") != 0 {
			t.Errorf("wrote %v, read %v", m.entries, again.entries)
		}
	})
}

// A sealed object keeps its members however it is cut into writes, and an earlier release can verify it.
func FuzzSeal(f *testing.F) {
	for piece := range uint8(4) {
		f.Add("", piece)
		f.Add("member", piece)
	}
	f.Fuzz(func(t *testing.T, key string, piece uint8) {
		members := map[string]string{"k" + key: key}
		if key == "" {
			clear(members)
		}
		object, err := json.Marshal(members)
		must(t, err)
		sealed, err := seal(func(w io.Writer) error {
			for part := range slices.Chunk(object, int(piece)+1) {
				must(t, Bytes(part)(w))
			}
			return nil
		}, 42)
		must(t, err)
		var text bytes.Buffer
		must(t, sealed(&text))
		var got map[string]string
		must(t, segment.DecodeState(text.Bytes(), &got))
		if len(got) != len(members)+2 || generationOf(text.Bytes()) != 42 || key != "" && text.Len() != len(object)+Overhead {
			t.Errorf("%s became %s", object, &text)
		}
		generationOf([]byte(key)) // must not panic
	})
}
