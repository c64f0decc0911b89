package settings_test

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/settings"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// The power fails at each step of a change: the next start has all of it or nothing, and
// all of it once the operator was told so.
func TestPowerCutLeavesAllChangesOrNone(t *testing.T) {
	errCut := errors.New("power cut")
	for step := 0; ; step++ {
		root := t.TempDir()
		disk, err := faultfs.New(root)
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(root, "settings.json")
		table, err := settings.Open(disk, path, slog.New(slog.DiscardHandler), time.Now)
		if err != nil {
			t.Fatal(err)
		}
		r := &role{Table: table, on: on.At(table, true), count: count.At(table, 8)}
		table.Serve(on.Live(func() bool { return r.on }, func(v bool) error { r.on = v; return nil }),
			count.Live(func() int64 { return r.count }, func(v int64) error { r.count = v; return nil }))
		if err := r.Update(map[string]string{"on": "false", "count": "9"}, operator); err != nil {
			t.Fatal(err)
		}
		begun := disk.Ops()
		disk.SetHook(func(faultfs.Op) *faultfs.Fault {
			if disk.Ops()-begun > step {
				return &faultfs.Fault{Err: errCut}
			}
			return nil
		})
		told := r.Update(map[string]string{"on": "true", "count": "10"}, operator) == nil
		if !told {
			r.check(t, false, 9) // nothing has changed for those who run on
		}
		for seed := range uint64(8) {
			left := filepath.Join(t.TempDir(), "left")
			if err := disk.Crash(rand.New(rand.NewPCG(seed, 1)), left); err != nil {
				t.Fatal(err)
			}
			next := open(t, filepath.Join(left, "settings.json"), true, 8)
			state := fmt.Sprint(next.on, next.count)
			if state != "true 10" && (told || state != "false 9") {
				t.Errorf("cut at step %d, told %v: the next start has %s", step, told, state)
			}
		}
		if told {
			if step < 3 {
				t.Errorf("a change in %d steps", step)
			}
			return
		}
	}
}
