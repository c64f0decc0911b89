//go:build system

package scale

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// figure reads a number that the kernel keeps of a process: "io" has bytes, "status"
// has KiB, which become bytes.
func figure(t *testing.T, pid int, file, name string) int64 {
	t.Helper()
	for line := range strings.Lines(read(t, pid, file)) {
		if value, ok := strings.CutPrefix(line, name+":"); ok {
			words := strings.Fields(value)
			n, err := strconv.ParseInt(words[0], 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			if len(words) > 1 {
				n <<= 10
			}
			return n
		}
	}
	t.Fatalf("/proc/%d/%s has no %s", pid, file, name)
	return 0
}

func read(t *testing.T, pid int, file string) string {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// anonymous is the memory of a process that no file backs.
func anonymous(t *testing.T, pid int) int64 {
	t.Helper()
	return figure(t, pid, "status", "RssAnon")
}

// cpuTime is the user and system time that a process has used, in steps of 10 ms.
func cpuTime(t *testing.T, pid int) time.Duration {
	t.Helper()
	var user, system time.Duration
	if _, err := fmt.Sscan(strings.Join(strings.Fields(read(t, pid, "stat"))[13:15], " "), &user, &system); err != nil {
		t.Fatal(err)
	}
	return (user + system) * 10 * time.Millisecond
}

// openFiles and mappings are how many a process has.
func openFiles(t *testing.T, pid int) int {
	t.Helper()
	entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		t.Fatal(err)
	}
	return len(entries)
}

func mappings(t *testing.T, pid int) int {
	t.Helper()
	return bytes.Count([]byte(read(t, pid, "maps")), []byte("\n"))
}

// eachFile calls f with every regular file below a directory that is in use.
func eachFile(t *testing.T, dir string, f func(path string, info fs.FileInfo) error) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return gone(err)
		}
		info, err := d.Info()
		if err != nil {
			return gone(err)
		}
		return gone(f(path, info))
	})
	if err != nil {
		t.Fatal(err)
	}
}

// gone takes it for no error that a file is not there any more.
func gone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// diskUse is what the files below a directory take of the disk.
func diskUse(t *testing.T, dir string) (total int64) {
	t.Helper()
	eachFile(t, dir, func(_ string, info fs.FileInfo) error {
		total += info.Sys().(*syscall.Stat_t).Blocks * 512
		return nil
	})
	return total
}

// evict takes the files below a directory out of the page cache, but for what a
// process has mapped and read.
func evict(t *testing.T, dir string) {
	t.Helper()
	eachFile(t, dir, func(path string, _ fs.FileInfo) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := unix.Fdatasync(int(f.Fd())); err != nil { // what is not written stays
			return err
		}
		return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
	})
}
