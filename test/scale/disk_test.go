//go:build system && scale

package scale

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/test/harness"
)

// ownDisk is a directory on a disk of its own, so that the disk's counters tell what
// reaches it, journal included. Where none can be mounted it is an ordinary one.
func ownDisk(t *testing.T) (dir string, own bool) {
	t.Helper()
	dir = t.TempDir()
	if err := harness.MountExt4(t, dir, 1<<30); err != nil {
		t.Logf("no disk can be mounted: %v", err)
		return dir, false
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Errorf("unmount %s: %v", dir, err)
		}
	})
	return dir, true
}

// diskWrites are the bytes that were written to the disk of a directory, and how
// often its cache was flushed.
func diskWrites(t *testing.T, dir string) (bytes, flushes int64) {
	t.Helper()
	var st syscall.Stat_t
	err := syscall.Stat(dir, &st)
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(st.Dev), unix.Minor(st.Dev)))
	if err != nil {
		return 0, 0 // not a disk
	}
	var n [16]int64 // documented with the kernel, as block/stat
	for i, word := range strings.Fields(string(text))[:len(n)] {
		if _, err := fmt.Sscan(word, &n[i]); err != nil {
			t.Fatal(err)
		}
	}
	return n[6] * 512, n[15]
}

// mountCounted returns a directory on a disk whose writes are counted.
func mountCounted(t *testing.T) (dir string, c *writeCounter) {
	t.Helper()
	backing := t.TempDir()
	disk, dir := mountLossy(t, backing)
	c = newWriteCounter(filepath.Join(backing, "data", "sidecar"))
	disk.SetHook(c.observe)
	return dir, c
}
