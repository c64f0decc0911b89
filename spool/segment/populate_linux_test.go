package segment

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

const populatedBytes = 1 << 20

// mapSparseFile maps a file of populatedBytes that begins with some data and is otherwise a hole.
func mapSparseFile(t *testing.T, data int) []byte {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, make([]byte, data), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(path, populatedBytes); err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = file.Close() }()
	mapped, err := unix.Mmap(int(file.Fd()), 0, populatedBytes, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Munmap(mapped) })
	return mapped
}

func TestPopulateDoesNotWaitForPagesInMemory(t *testing.T) {
	mapped := mapSparseFile(t, populatedBytes)
	waitsToSkip.Store(0)
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		Populate(mapped, 1, populatedBytes-1)
		if waited := time.Since(start); waited != 0 {
			t.Errorf("waited for %v, want no wait", waited)
		}
	})
}

// No advice brings in the pages of an anonymous mapping that nobody has touched.
func TestPopulateWaitsInVainOnlyOnce(t *testing.T) {
	mapped, err := unix.Mmap(-1, 0, 2*populatedBytes, unix.PROT_READ, unix.MAP_ANON|unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Munmap(mapped) })
	waitsToSkip.Store(0)
	defer waitsToSkip.Store(0)
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		awaitPages(mapped, 0, populatedBytes)
		awaitPages(mapped, populatedBytes, 2*populatedBytes)
		if waited, want := time.Since(start), pagePolls*pagePoll; waited != want {
			t.Errorf("waited for %v, want %v", waited, want)
		}
	})
}

func TestPopulateBringsInMissingPages(t *testing.T) {
	mapped := mapSparseFile(t, 0)
	defer waitsToSkip.Store(0)
	if missing := firstMissing(mapped, longPopulate, populatedBytes); missing != longPopulate {
		t.Errorf("the first missing page is at %d, want %d", missing, longPopulate)
	}
	synctest.Test(t, func(*testing.T) { Populate(mapped, longPopulate, populatedBytes) })
	if cannotPopulate.Load() {
		t.Skip("the kernel lacks MADV_POPULATE_READ")
	}
	if missing := firstMissing(mapped, longPopulate, populatedBytes); missing != populatedBytes {
		t.Errorf("the page at %d is missing, want none", missing)
	}
}
