//go:build system

package lossyfs_test

import (
	"errors"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/test/crash/lossyfs"
)

func mounted(t *testing.T) (*lossyfs.FS, string) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("mounting needs root")
	}
	at := t.TempDir()
	disk, err := lossyfs.Mount(t.TempDir(), at)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = disk.Unmount() })
	return disk, at
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func syncDir(t *testing.T, dir string) {
	t.Helper()
	d, err := os.Open(dir)
	must(t, err)
	must(t, d.Sync(), d.Close())
}

// After a cut: synced bytes are there, of others some or none, and names only as
// far as their directory was synced.
func TestCut(t *testing.T) {
	disk, at := mounted(t)
	f, err := os.Create(filepath.Join(at, "a"))
	must(t, err)
	_, err = f.WriteAt([]byte(strings.Repeat("d", 1024)), 0)
	must(t, err, f.Sync())
	syncDir(t, at)
	_, err = f.WriteAt([]byte(strings.Repeat("u", 512)), 512)
	must(t, err, os.Rename(filepath.Join(at, "a"), filepath.Join(at, "b")))
	dead := disk.Arm(0)
	_, err = f.WriteAt([]byte("late"), 0)
	if !errors.Is(err, syscall.EIO) {
		t.Errorf("a write without power: %v", err)
	}
	<-dead
	_ = f.Close()
	must(t, disk.Unmount())
	seen := make(map[string]bool)
	for seed := range uint64(60) {
		dst := filepath.Join(t.TempDir(), "c")
		must(t, disk.Materialise(rand.New(rand.NewPCG(seed, 0)), dst))
		entries, err := os.ReadDir(dst)
		if err != nil || len(entries) != 1 {
			t.Fatalf("%d names: %v", len(entries), err)
		}
		data, err := os.ReadFile(filepath.Join(dst, entries[0].Name()))
		if err != nil || len(data) != 1024 || data[0] != 'd' || data[511] != 'd' || data[512] != data[1023] {
			t.Fatalf("%d bytes: %v", len(data), err)
		}
		seen[entries[0].Name()+string(data[512])] = true
	}
	if len(seen) != 4 {
		t.Errorf("outcomes %v, want each of two names with each of two contents", seen)
	}
}

func TestCutMayUndoAHole(t *testing.T) {
	disk, at := mounted(t)
	f, err := os.Create(filepath.Join(at, "a"))
	must(t, err)
	_, err = f.WriteString(strings.Repeat("d", 8192))
	must(t, err, f.Sync())
	syncDir(t, at)
	must(t, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 4096, 1<<20))
	must(t, f.Close(), disk.Unmount())
	seen := make(map[byte]bool)
	for seed := range uint64(20) {
		dst := filepath.Join(t.TempDir(), "c")
		must(t, disk.Materialise(rand.New(rand.NewPCG(seed, 0)), dst))
		data, err := os.ReadFile(filepath.Join(dst, "a"))
		if err != nil || len(data) != 8192 || data[4095] != 'd' {
			t.Fatalf("%d bytes: %v", len(data), err)
		}
		seen[data[4096]] = true
	}
	if !seen[0] || !seen['d'] {
		t.Errorf("outcomes %v, want the hole and the old content", seen)
	}
}

// mapped is the variable that makes this program the other process of
// TestMappingShowsWrites, with the file that it is to map.
const mapped = "LOSSYFS_TEST_MAPPED"

// A mapping shows what is written later, as the engine's readers need it. Another
// process has it: a fault in mapped memory holds up Go's scheduler, and with it
// the server that would answer the fault.
func TestMappingShowsWrites(t *testing.T) {
	if path := os.Getenv(mapped); path != "" {
		readOwnWrite(t, path)
		return
	}
	_, at := mounted(t)
	reader := exec.Command(os.Args[0], "-test.run=^TestMappingShowsWrites$")
	reader.Env = append(os.Environ(), mapped+"="+filepath.Join(at, "a"))
	if out, err := reader.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func readOwnWrite(t *testing.T, path string) {
	f, err := os.Create(path)
	must(t, err, f.Truncate(8192))
	defer f.Close()
	m, err := unix.Mmap(int(f.Fd()), 0, 8192, unix.PROT_READ, unix.MAP_SHARED)
	must(t, err)
	defer func() { _ = unix.Munmap(m) }()
	if m[5000] != 0 {
		t.Fatalf("a hole reads as %q", m[5000])
	}
	_, err = f.WriteAt([]byte("new"), 5000)
	must(t, err)
	if string(m[5000:5003]) != "new" {
		t.Errorf("the mapping shows %q", m[5000:5003])
	}
}

func TestFaults(t *testing.T) {
	disk, at := mounted(t)
	f, err := os.Create(filepath.Join(at, "a"))
	must(t, err)
	defer f.Close()
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if filepath.Base(op.Name) == "a" && op.Kind == faultfs.Write {
			return &faultfs.Fault{Err: syscall.EIO, Written: 512}
		}
		return nil
	})
	if _, err := f.WriteAt(make([]byte, 1024), 0); !errors.Is(err, syscall.EIO) {
		t.Errorf("a torn write: %v", err)
	}
	disk.SetHook(nil)
	disk.SetBudget(64 << 10)
	for at := int64(0); err == nil; at += 4096 {
		if at > 1<<20 {
			t.Fatal("the budget has no end")
		}
		_, err = f.WriteAt([]byte(strings.Repeat("x", 4096)), at)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a write without room: %v", err)
	}
	_, err = f.WriteAt([]byte("over"), 0)
	must(t, err)
	disk.Unlimit()
	_, err = f.WriteAt([]byte("more"), 1<<20)
	must(t, err)
}

func TestSizedDiskFillsAndFrees(t *testing.T) {
	const size, part = 1 << 20, 64 << 10
	disk, at := mounted(t)
	disk.SetSize(size)
	write := func(name string) error { return os.WriteFile(filepath.Join(at, name), make([]byte, part), 0o600) }
	expectFree := func(want uint64) {
		t.Helper()
		var st syscall.Statfs_t
		must(t, syscall.Statfs(at, &st))
		if total, free := st.Blocks*uint64(st.Bsize), st.Bavail*uint64(st.Bsize); total != size || free != want {
			t.Fatalf("%d of %d bytes are free, want %d of %d", free, total, want, size)
		}
	}
	must(t, write("a"), write("b"), write("c"))
	release := disk.Fill()
	expectFree(0)
	if err := write("d"); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("a write to the full disk: %v", err)
	}
	must(t, os.Rename(filepath.Join(at, "a"), filepath.Join(at, "b")), os.Remove(filepath.Join(at, "b")), os.Truncate(filepath.Join(at, "c"), 0))
	expectFree(3 * part)
	release()
	_, used := disk.Usage()
	expectFree(uint64(size - used))
}
