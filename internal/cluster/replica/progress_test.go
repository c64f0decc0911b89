package replica

import (
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/testing/memfs"
)

// The controllers take a member whose progress has fallen below the synced one for a restored backup.
func TestProgressSurvivesAPowerCutAtAnyStep(t *testing.T) {
	const dir = string(filepath.Separator)
	rng, disk := rand.New(rand.NewPCG(1, 1)), memfs.New()
	var synced, highest election.Progress
	for range 500 {
		left := rng.IntN(20)
		f, err := openProgress(disk.Mount(func(memfs.Op) error {
			if left--; left == -1 {
				disk.CutPower(rng)
			}
			return nil
		}), dir)
		if err != nil {
			continue
		}
		if got := f.get(); got.Compare(synced) < 0 || got.Compare(highest) > 0 {
			t.Fatalf("found %+v, want from %+v to %+v", got, synced, highest)
		}
		for err == nil {
			synced = *f.synced.Load()
			highest = election.Progress{Term: 1, Epoch: 1, Changes: highest.Changes + rng.Int64N(2), Committed: highest.Committed + 1}
			f.advance(highest)
			err = f.save(rng.IntN(3) == 0)
		}
	}
	if synced.Committed < 500 {
		t.Errorf("only %+v was reached", synced)
	}
}

func FuzzDecodeProgress(f *testing.F) {
	f.Add(encodeProgress(election.Progress{Term: 1, Epoch: 2, Changes: 3, Committed: 4}))
	f.Fuzz(func(t *testing.T, slot []byte) {
		if p := decodeProgress(slot); decodeProgress(encodeProgress(p)) != p || p.Committed < 0 {
			t.Errorf("decoded %+v", p)
		}
	})
}
