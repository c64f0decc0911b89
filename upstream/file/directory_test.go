package file

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memfs"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestMissingMountIsAnOutage(t *testing.T) {
	r, picture := newRig(t), content(1, 5000)
	ms := pieces("site-1", "u", "cam.jpg", picture)
	r.deliver(ms[:3]...)
	r.add(ms[3:]...)
	wantOutage := func(words string) {
		t.Helper()
		r.restart()
		for _, err := range []error{r.forward(), r.d.verify(t.Context())} {
			if err == nil || !strings.Contains(err.Error(), words) || len(r.letters) > 0 {
				t.Fatalf("got %v and the dead letters %q, want %q", err, r.letters, words)
			}
		}
	}
	away := filepath.Join(t.TempDir(), "away")
	fixture.Must(t, os.Rename(r.dir, away))
	wantOutage("create or mount it")

	fixture.Must(t, os.Mkdir(r.dir, 0o750))
	wantOutage("mkdir -p " + r.state())
	if entries, _ := os.ReadDir(r.dir); len(entries) > 0 {
		t.Errorf("the mount point has %v", entries)
	}
	fixture.Must(t, os.MkdirAll(filepath.Join(r.dir, hiddenDir, "ANOTHER"), 0o750))
	wantOutage("is not the directory")

	fixture.Must(t, os.RemoveAll(r.dir), os.Rename(away, r.dir), r.forward())
	r.wantFiles(map[string]string{"site-1/cam.jpg": picture})
}

func TestSecondSenderFencesTheFirst(t *testing.T) {
	r := newRig(t)
	r.deliver(plain("site-1", "a", "a"))
	deposed := r.d
	r.restart()
	r.deliver(plain("site-1", "b", "b"))
	fixture.Must(t, os.Remove(filepath.Join(r.dir, "site-1/b")))
	result := deposed.Start(t.Context(), forwardtest.Orders(0, r.queue[1:])).Wait()
	if !errors.Is(result.Err, forward.ErrFenced) || r.staged() > 0 {
		t.Errorf("got %+v and %d staged files", result, r.staged())
	}
	r.wantFiles(map[string]string{"site-1/a": "a"})
}

// mixedTraffic has two uploads that overlap, a version of one, a broken upload and ordinary messages.
func mixedTraffic() (ms []message.Message, want map[string]string) {
	one, other := content(1, 4500), content(2, 2000)
	first, broken := pieces("site-1", "u", "cam.jpg", one), pieces("site-1", "x", "broken", other+one)
	ms = slices.Concat(first[:2], pieces("site-2", "v", "log.tar", other), broken[:1], first[2:], broken[2:], pieces("site-1", "w", "cam.jpg", other))
	ms = append(ms, plain("site-3", "a", "first"), plain("site-3", "b", "second"))
	return ms, map[string]string{
		"site-1/cam.jpg": one, "site-1/cam." + hexDigest(other)[:12] + ".jpg": other, "site-2/log.tar": other,
		"site-3/a": "first", "site-3/b": "second",
	}
}

// strikeEachOperation runs mixedTraffic once for each change of the disk. That change fails with the result of strike, and
// heal follows the failure. Each file must be whole whenever it is visible, and the result must be as without a fault.
func strikeEachOperation(t *testing.T, strike func(*rig) error, heal func(*rig)) {
	ms, want := mixedTraffic()
	for at, struck := 0, true; struck; at++ {
		r, operations := newSimulatedRig(t), 0
		r.mount(func(memfs.Op) error {
			operations++
			if operations == at+1 {
				return strike(r)
			}
			return nil
		})
		r.add(ms...)
		_ = r.forward() // the checks below judge the outcome
		struck = operations > at
		r.mount(nil)
		for name, got := range r.files() {
			if got != want[name] {
				t.Fatalf("operation %d: %s is visible with other content", at, name)
			}
		}
		heal(r)
		fixture.Must(t, r.forward())
		r.disk.CutPower(rand.New(rand.NewPCG(uint64(at), 0)))
		r.mount(nil)
		r.wantFiles(want)
		if len(r.letters) != 1 || !strings.Contains(r.letters[0], "site-1/broken") {
			t.Fatalf("operation %d: dead letters %q", at, r.letters)
		}
	}
}

func TestPowerCutAtEachOperation(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 0))
	for range 3 {
		strikeEachOperation(t, func(r *rig) error { r.disk.CutPower(rng); return nil }, (*rig).restart)
	}
}

func TestFullDiskAtEachOperation(t *testing.T) {
	strikeEachOperation(t, func(*rig) error { return syscall.ENOSPC }, func(*rig) {})
}

// A reader may take files away at any time, so an existing file cannot be what prevents a second copy.
func TestKillAtEachOperationPublishesOnce(t *testing.T) {
	ms, want := mixedTraffic()
	for at, struck := 0, true; struck; at++ {
		r, operations, taken := newSimulatedRig(t), 0, 0
		r.mount(func(memfs.Op) error {
			operations++
			if operations == at+1 {
				r.disk.Kill()
			}
			return nil
		})
		r.add(ms...)
		_ = r.forward() // the count below judges the outcome
		struck = operations > at
		r.mount(nil)
		for name := range r.files() {
			fixture.Must(t, r.fs.Remove(filepath.Join(r.dir, name)))
			taken++
		}
		r.restart()
		r.next = 0
		fixture.Must(t, r.forward())
		if got := taken + len(r.files()); got != len(want) {
			t.Fatalf("operation %d: %d files have appeared, want %d", at, got, len(want))
		}
	}
}
