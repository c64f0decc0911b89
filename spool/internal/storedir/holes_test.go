package storedir

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// newCutStore returns the root of a stopped store that has enough cut files for parallel syncs.
func newCutStore(t *testing.T) (string, holeList) {
	t.Helper()
	root := t.TempDir()
	d := open(t, root)
	var list holeList
	for i := range 4 * parallelSyncs {
		h := hole{File: "queue-" + strconv.Itoa(i), From: 100, To: 1000}
		must(t, os.WriteFile(d.Path(h.File), make([]byte, h.From), 0o600))
		list.Holes = append(list.Holes, h)
	}
	must(t, errors.Join(d.saveHoles(list), d.Close()))
	return root, list
}

func startOn(disk *faultfs.FS, root string) error {
	d, err := Open(disk, root, clock.New(clock.Options{}), slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	return d.Close()
}

func TestHolesAreSyncedTogetherBeforeTheirListIsRemoved(t *testing.T) {
	root, list := newCutStore(t)
	disk, err := faultfs.New(root)
	must(t, err)
	image := filepath.Join(t.TempDir(), "image")
	var syncing atomic.Bool
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		isQueue := strings.HasPrefix(filepath.Base(op.Name), "queue-")
		switch {
		case isQueue && op.Kind == faultfs.Sync:
			syncing.Store(true)
		case isQueue && op.Kind == faultfs.Truncate && syncing.Load():
			t.Errorf("%s is extended after a sync, and needs a journal commit of its own", op.Name)
		case op.Kind == faultfs.RemoveAll && filepath.Base(op.Name) == holesFile:
			must(t, disk.Crash(rand.New(rand.NewPCG(1, 1)), image))
		}
		return nil
	})
	must(t, startOn(disk, root))
	for _, h := range list.Holes {
		info, err := os.Stat(filepath.Join(image, h.File))
		if must(t, err); info.Size() != h.To {
			t.Errorf("after a power cut %s has %d bytes, want %d", h.File, info.Size(), h.To)
		}
	}
}

func TestFailedSyncKeepsTheListOfHoles(t *testing.T) {
	root, list := newCutStore(t)
	disk, err := faultfs.New(root)
	must(t, err)
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Sync && filepath.Base(op.Name) == list.Holes[7].File {
			return &faultfs.Fault{Err: syscall.EIO}
		}
		return nil
	})
	if err := startOn(disk, root); !errors.Is(err, syscall.EIO) {
		t.Errorf("the start returns %v, want the disk's error", err)
	}
	if _, err := os.Stat(filepath.Join(root, holesFile)); err != nil {
		t.Errorf("the next start cannot try again: %v", err)
	}
}
