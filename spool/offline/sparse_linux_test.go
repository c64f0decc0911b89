package offline_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/offline"
)

// On tmpfs a page that is read through a mapping stays allocated.
func TestVerifyAfterCrashLeavesSparseEndUnread(t *testing.T) {
	const size, used = 64 << 20, 64 << 10
	o := options(t.TempDir())
	o.SegmentBytes = size
	running, err := spool.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	fill(t, running, 10)
	close(t, running)
	name := filepath.Join(o.Dir, "commitlog", "00000000000000000000")
	if err := errors.Join(os.Truncate(name, used), os.Truncate(name, size), os.WriteFile(filepath.Join(o.Dir, "abort"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	store, err := offline.Open(o.Dir)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	if _, err := store.Verify(t.Context(), func(f offline.Finding) { t.Error(f) }, nil); err != nil {
		t.Fatal(err)
	}
	if isCached(t, name, size/4*3) {
		t.Error("the sparse end of the last segment was read")
	}
}

// isCached reports whether the page at offset of a file is in the page cache.
func isCached(t *testing.T, name string, offset int64) bool {
	t.Helper()
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	page, err := unix.Mmap(int(f.Fd()), offset, 1, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(page) }()
	var state byte
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&page[0])), 1, uintptr(unsafe.Pointer(&state))); errno != 0 {
		t.Fatal(errno)
	}
	return state&1 != 0
}
