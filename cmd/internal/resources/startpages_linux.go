package resources

import (
	"fmt"
	"os"
	"reflect"
	"strings"

	"golang.org/x/sys/unix"
)

// UnmapStartPages removes the binary's unmodified pages from the resident set. A start touches nearly all
// of them once, and the kernel reclaims mapped pages last. They stay in the page cache, and those that the
// process still uses are mapped again on demand. A failure changes nothing, so it is ignored.
func UnmapStartPages() {
	smaps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		return
	}
	for _, m := range cleanMappings(string(smaps), reflect.ValueOf(UnmapStartPages).Pointer()) {
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, m.from, m.to-m.from, unix.MADV_DONTNEED)
	}
}

// A mapping is one entry of /proc/self/smaps.
type mapping struct {
	from, to uintptr
	file     string // device and inode
	clean    bool   // read-only, and identical to its file
}

// cleanMappings returns the read-only mappings of the file that contains the address code. It omits those
// with private copies of pages, as left by relocation or a debugger, whose changes would be lost.
func cleanMappings(smaps string, code uintptr) (clean []mapping) {
	var all []mapping
	binary := ""
	for line := range strings.Lines(smaps) {
		var m mapping
		var permissions, offset, device string
		var inode uint64
		if n, _ := fmt.Sscanf(line, "%x-%x %s %s %s %d", &m.from, &m.to, &permissions, &offset, &device, &inode); n == 6 {
			m.file, m.clean = fmt.Sprint(device, " ", inode), inode != 0 && !strings.Contains(permissions, "w")
			all = append(all, m)
			if m.from <= code && code < m.to {
				binary = m.file
			}
		} else if f := strings.Fields(line); len(all) > 0 && len(f) > 1 && (f[0] == "Anonymous:" || f[0] == "Swap:") && f[1] != "0" {
			all[len(all)-1].clean = false
		}
	}
	for _, m := range all {
		if m.clean && m.file == binary {
			clean = append(clean, m)
		}
	}
	return clean
}
