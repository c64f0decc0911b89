package tail

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// withSpool runs use while the input stores in a real spool in dir, and returns the bodies in that spool.
func (h *host) withSpool(fsys segment.FS, dir string, flush spool.FlushMode, use func()) (bodies []string) {
	sp, err := spool.Open(spool.Options{Dir: dir, FS: fsys, SegmentBytes: 64 << 10, Flush: flush})
	h.must(err)
	engine, err := broker.New(broker.Options{Dir: dir, FS: fsys, AutoCreateTopics: true, Logger: slog.New(slog.DiscardHandler)}, sp)
	h.must(err)
	ctx, cancel := context.WithCancel(h.t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { _ = sp.Run(ctx) }) // an error fails the input too
	path, err := ingest.New(ingest.Options{Engine: engine, Spool: sp, Gaps: &h.gaps, Settings: ingest.Settings{"test": {}}})
	h.must(err)
	h.o.Ingest, h.o.FS, h.o.Dir = path.Door("test"), fsys, filepath.Join(dir, "config")
	h.o.Flush = func(ctx context.Context) error { return commit.Barrier(ctx, sp) }
	use()
	h.must(h.o.Flush(ctx))
	h.must(sp.EachRecord(0, func(v *message.View) bool {
		bodies = append(bodies, string(v.Body()))
		return true
	}))
	return bodies
}

func TestPowerCutAtAnyStepRepeatsAndSkipsNoLine(t *testing.T) {
	fixture.Slow(t)
	for _, flush := range []spool.FlushMode{spool.FlushSync, spool.FlushAsync} {
		h, dir, root, random := newHost(t, "*.log"), t.TempDir(), t.TempDir(), rand.New(rand.NewPCG(1, 2))
		disk, err := faultfs.New(dir)
		h.must(err)
		var mu sync.Mutex
		cut := func(op faultfs.Op) *faultfs.Fault {
			mu.Lock()
			defer mu.Unlock()
			if op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir { // each leaves a random part of the earlier writes
				if err := disk.Crash(random, filepath.Join(root, fmt.Sprint(op.N))); err != nil {
					t.Error(err)
				}
			}
			return nil
		}
		var want []string
		write := func() {
			for range 20 {
				want = append(want, fmt.Sprintf("%0200d", len(want)))
				h.write("app.log", want[len(want)-1]+"\n")
			}
			h.read()
		}
		h.withSpool(disk, dir, flush, func() {
			h.read()
			disk.SetHook(cut)
			write()
			write()
			h.rename()
			write()
			h.copyTruncate()
			h.compress("app.log.2", func() {})
			write()
			h.stop()
			disk.SetHook(nil)
		})
		cuts, err := os.ReadDir(root)
		h.must(err)
		for _, c := range cuts {
			got := h.withSpool(unsyncedFS{segment.OS()}, filepath.Join(root, c.Name()), flush, func() { h.read(); h.kill() })
			if !slices.Equal(got, want) {
				t.Errorf("flush %v, cut at step %s: %d of %d lines", flush, c.Name(), len(got), len(want))
			}
		}
		h.expectGaps()
	}
}
