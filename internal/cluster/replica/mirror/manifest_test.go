package mirror

import (
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
)

func openFiles(t *testing.T, fsys segment.FS, dir string) *state.Store {
	t.Helper()
	files, err := state.OpenStore(fsys, dir, false, slog.New(slog.DiscardHandler))
	must(t, err)
	t.Cleanup(files.Close)
	return files
}

// provingMaster returns a source that has a manifest, and the file system for its state files.
func provingMaster(t *testing.T) (*Source, segment.FS) {
	s := newMaster(t, nil)
	files := openFiles(t, fastFS(), s.store.dir)
	s.Expect(files, nil, nil)
	return s, files.On(s)
}

func lostIn(dir string) []string {
	expected, _ := state.ReadReplicated(fastFS(), dir)
	return state.Verifiers{}.Lost(fastFS(), dir, expected)
}

func TestPowerCutOfASlaveLooksLikeNoLoss(t *testing.T) {
	fixture.Slow(t)
	s, masterFS := provingMaster(t)
	dir, rng := t.TempDir(), rand.New(rand.NewPCG(5, 6))
	fsys := newFaultFS(t, dir)
	files := openFiles(t, fsys, dir)
	for range 5 { // the snapshot replaces a later generation
		must(t, state.NewFile(files.On(fsys), dir+"/edge.json", nil).Save(state.JSON(struct{}{})))
	}
	must(t, files.Anchor())
	edge, table := state.NewFile(masterFS, s.store.path("edge.json"), nil), state.NewJournaled(masterFS, s.store.path("config/topics.json"), nil)
	table.Small = 20
	must(t, edge.Save(state.JSON(struct{}{})))

	sl := attach(t, s, fsys, dir)
	sl.target.KeepManifest(files)
	beforeEveryCall(fsys, func() {
		powerCut(t, fsys, rng, func(dir string) {
			must(t, Recover(fastFS(), dir))
			if _, found := state.ReadReplicated(fastFS(), dir); !found || len(lostIn(dir)) > 0 {
				t.Fatalf("manifest found: %t; lost: %v", found, lostIn(dir))
			}
		})
	})
	sl.drain()
	for n := range 5 {
		text := state.Bytes(fmt.Appendf(nil, `{"n":%d,"pad":"........................"}`, n))
		must(t, table.Save(state.Bytes([]byte(`{"n":0}`)), func() state.Text { return text }))
	}
	must(t, edge.Remove())
	sl.drain()
	fsys.SetHook(nil)
	if got, want := files.Replicated(), (state.Generations{"config/topics.json": 5}); !maps.Equal(got, want) {
		t.Errorf("the slave expects %v, want %v", got, want)
	}
}

func TestSnapshotWithALostFileIsNotCommitted(t *testing.T) {
	s, masterFS := provingMaster(t)
	must(t, state.NewFile(masterFS, s.store.path("edge.json"), nil).Save(state.JSON(struct{}{})))
	must(t, os.Remove(s.store.path("edge.json")))
	if _, ok, err := s.Attach(func() {}).Next(); ok || err == nil || !strings.Contains(err.Error(), "lost edge.json") {
		t.Errorf("got a chunk: %t, %v", ok, err)
	}
}
