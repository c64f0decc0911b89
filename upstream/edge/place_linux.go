package edge

import (
	"bytes"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// placeOf names a directory within the current boot of the host, or returns "" if it cannot. Two directories
// that are in use at once have different places, whatever their hosts' names and machine ids.
func placeOf(dir string) string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	var s unix.Statx_t
	if err != nil || unix.Statx(unix.AT_FDCWD, dir, 0, unix.STATX_INO|unix.STATX_BTIME, &s) != nil {
		return ""
	}
	return fmt.Sprintf("%s/%d:%d/%d/%d.%d", bytes.TrimSpace(boot), s.Dev_major, s.Dev_minor, s.Ino, s.Btime.Sec, s.Btime.Nsec)
}
