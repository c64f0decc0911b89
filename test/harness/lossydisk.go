package harness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/sluicemq/sluice/test/crash/lossyfs"
)

// A LossyDisk is a mounted file system whose power can be cut.
// The test's own process must not open files on it: that could block a concurrent fork.
type LossyDisk struct {
	FS         *lossyfs.FS // changes with each Restore and Replace
	Mountpoint string

	t          testing.TB
	dirs       []string // that an empty disk has
	home       string   // has the backing directories
	generation int
	rng        *rand.Rand
}

// NeedRoot skips a test that mounts unless it runs as root. For root, a failed mount is an error.
func NeedRoot(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("mounting needs root")
	}
}

// NewLossyDisk mounts a disk with some empty directories. rng decides what a power cut leaves.
func NewLossyDisk(t testing.TB, rng *rand.Rand, dirs ...string) *LossyDisk {
	t.Helper()
	NeedRoot(t)
	d := &LossyDisk{t: t, Mountpoint: t.TempDir(), home: t.TempDir(), dirs: dirs, rng: rng}
	err := d.format()
	if err == nil {
		d.FS, err = lossyfs.Mount(d.Backing(), d.Mountpoint)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.FS.Unmount() })
	return d
}

// Backing returns the directory that holds the disk's files.
func (d *LossyDisk) Backing() string { return filepath.Join(d.home, strconv.Itoa(d.generation)) }

func (d *LossyDisk) format() (err error) {
	for _, dir := range d.dirs {
		err = errors.Join(err, os.MkdirAll(filepath.Join(d.Backing(), dir), 0o755))
	}
	return err
}

// Restore cuts the power, and gives it back. The disk's user must have been killed.
func (d *LossyDisk) Restore() {
	d.t.Helper()
	d.RestoreEdited(func() error { return nil })
}

// RestoreEdited is Restore, and lets edit change the files in Backing before they are mounted.
func (d *LossyDisk) RestoreEdited(edit func() error) {
	d.t.Helper()
	d.remount(func() error {
		if err := d.FS.Materialise(d.rng, d.Backing()); err != nil {
			return err
		}
		return edit()
	})
}

// Replace swaps the disk for an empty one. Its user must have been killed.
func (d *LossyDisk) Replace() {
	d.t.Helper()
	d.remount(d.format)
}

// remount mounts the next generation of the disk, whose backing directory fill creates.
func (d *LossyDisk) remount(fill func() error) {
	d.t.Helper()
	d.FS.Cut()
	before := d.Backing()
	d.generation++
	err := d.FS.Unmount()
	if err == nil {
		err = errors.Join(fill(), os.RemoveAll(before))
	}
	var next *lossyfs.FS
	if err == nil {
		next, err = lossyfs.Mount(d.Backing(), d.Mountpoint)
	}
	if err != nil {
		d.t.Fatal(err)
	}
	d.FS = next
}

// AwaitSynced waits until all that was written to the log is on disk.
func (d *LossyDisk) AwaitSynced() {
	d.t.Helper()
	err := Eventually(func(context.Context) error {
		if n := d.FS.Unsynced("commitlog"); n > 0 {
			return fmt.Errorf("%d sectors of the log are not synced", n)
		}
		return nil
	})
	if err != nil {
		d.t.Fatal(err)
	}
}
