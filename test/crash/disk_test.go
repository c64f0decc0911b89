//go:build system

package crash

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/crash/lossyfs"
	"github.com/sluicemq/sluice/test/harness"
)

// A disk is a mounted file system whose power can be cut.
type disk struct {
	t          *testing.T
	dir        string // for the store
	mountpoint string
	home       string // of what the generations of the disk hold
	generation int
	rng        *rand.Rand
	fs         *lossyfs.FS
}

// needRoot skips a test that mounts unless it runs as root. For root, a failed mount is an error.
func needRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("mounting needs root")
	}
}

func newDisk(t *testing.T) *disk {
	t.Helper()
	needRoot(t)
	d := &disk{t: t, mountpoint: t.TempDir(), home: t.TempDir(), rng: newRand(t.Name() + " disk")}
	d.dir = filepath.Join(d.mountpoint, "data")
	if err := os.MkdirAll(filepath.Join(d.backing(), "data"), 0o755); err != nil {
		t.Fatal(err)
	}
	var err error
	if d.fs, err = lossyfs.Mount(d.backing(), d.mountpoint); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.fs.Unmount() })
	return d
}

func (d *disk) backing() string { return filepath.Join(d.home, strconv.Itoa(d.generation)) }

// restore gives the disk its power back, with what it holds then. Its user must
// have been killed.
func (d *disk) restore() {
	d.t.Helper()
	d.remount(func() error { return d.fs.Materialise(d.rng, d.backing()) })
}

// replace swaps the disk for an empty one. Its user must have been killed.
func (d *disk) replace() {
	d.t.Helper()
	d.remount(func() error { return os.MkdirAll(filepath.Join(d.backing(), "data"), 0o755) })
}

// remount mounts the next generation of the disk, whose backing directory fill creates.
func (d *disk) remount(fill func() error) {
	d.t.Helper()
	d.fs.Cut()
	before := d.backing()
	d.generation++
	err := d.fs.Unmount()
	if err == nil {
		err = errors.Join(fill(), os.RemoveAll(before))
	}
	if err == nil {
		d.fs, err = lossyfs.Mount(d.backing(), d.mountpoint)
	}
	if err != nil {
		d.t.Fatal(err)
	}
}

// awaitSynced waits until all that was written to the log is on disk.
func (d *disk) awaitSynced() {
	d.t.Helper()
	err := harness.Eventually(func(context.Context) error {
		if n := d.fs.Unsynced("commitlog"); n > 0 {
			return fmt.Errorf("%d sectors of the log are not synced", n)
		}
		return nil
	})
	if err != nil {
		d.t.Fatal(err)
	}
}

// A tally sums up what a series of cuts did.
type tally struct {
	cuts, acked, lost int
	ready, slowest    time.Duration
}

func (c *tally) started(took time.Duration) {
	c.cuts++
	c.ready += took
	c.slowest = max(c.slowest, took)
}

func (c *tally) report(t *testing.T) {
	t.Helper()
	if c.cuts > 0 {
		t.Logf("%d cuts, %d messages acknowledged, %d lost, none doubled; ready after %v on average, %v at most", c.cuts, c.acked, c.lost,
			(c.ready / time.Duration(c.cuts)).Round(time.Millisecond), c.slowest.Round(time.Millisecond))
	}
}
