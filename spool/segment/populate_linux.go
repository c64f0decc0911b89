package segment

import (
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// longPopulate is the size from which asking for missing pages costs little, even if there are none.
	longPopulate = 128 << 10
	// adviceBytes is the kernel's default read-ahead. One MADV_WILLNEED may read no more than that.
	adviceBytes = 128 << 10
	// awaitPages looks for a page every pagePoll, and gives up after pagePolls attempts.
	pagePoll  = 500 * time.Microsecond
	pagePolls = 200
	// skipsAfterTimeout is the number of long ranges that are not awaited after a page has failed to arrive.
	skipsAfterTimeout = 256
)

var (
	cannotPopulate atomic.Bool
	waitsToSkip    atomic.Int32
)

// Populate brings [from, to) of a mapped file into memory without a page fault. What the disk
// cannot read, and on kernels before 5.14 all of it, is left to whoever touches it.
func Populate(mapped []byte, from, to int64) {
	if cannotPopulate.Load() {
		return
	}
	from -= from % int64(os.Getpagesize())
	if to-from >= longPopulate && !mayDieOfMincore() {
		awaitPages(mapped, from, to)
	}
	if unix.Madvise(mapped[from:to], unix.MADV_POPULATE_READ) == unix.EINVAL {
		cannotPopulate.Store(true)
	}
}

// awaitPages has the kernel read the missing pages of [from, to) in the background, and sleeps until they are in memory.
// A goroutine that waits in a system call instead keeps its processor until the runtime's monitor notices, for up to 20 ms.
func awaitPages(mapped []byte, from, to int64) {
	if waitsToSkip.Load() > 0 {
		waitsToSkip.Add(-1)
		return
	}
	missing := firstMissing(mapped, from, to)
	if missing == to {
		return
	}

	// The kernel does not read ahead of advice, so ask for the next range too. If advice fails, the wait times out.
	ahead := min(to+(to-from), int64(len(mapped)))
	for at := missing; at < ahead; at += adviceBytes {
		_ = unix.Madvise(mapped[at:min(at+adviceBytes, ahead)], unix.MADV_WILLNEED)
	}

	// Wait for as long as pages arrive.
	for polls := 0; polls < pagePolls; polls++ {
		time.Sleep(pagePoll)
		next := firstMissing(mapped, missing, to)
		if next == to {
			return
		}
		if next > missing {
			missing = next
			polls = 0
		}
	}

	// Some file systems, such as UBIFS, ignore the advice. Their readers must not wait in vain for every range.
	waitsToSkip.Store(skipsAfterTimeout)
}

// firstMissing returns the offset of the first page in [from, to) that is not in memory. It returns to if there is
// none, or if the kernel does not say. The range must not be empty, and must start at a page boundary.
func firstMissing(mapped []byte, from, to int64) int64 {
	pageSize := int64(os.Getpagesize())
	states := make([]byte, (to-from+pageSize-1)/pageSize)
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[from])), uintptr(to-from), uintptr(unsafe.Pointer(&states[0])))
	page := slices.IndexFunc(states, func(state byte) bool { return state&1 == 0 })
	if errno != 0 || page < 0 {
		return to
	}
	return from + int64(page)*pageSize
}

// mayDieOfMincore reports whether systemd filters the calls of this process. Its usual filter, @system-service, lacks
// mincore, and by default a filtered call kills the process. A unit that allows the call says so.
var mayDieOfMincore = sync.OnceValue(func() bool {
	if os.Getenv("INVOCATION_ID") == "" || os.Getenv("MINCORE_ALLOWED") != "" {
		return false
	}
	status, _ := os.ReadFile("/proc/self/status")
	return !strings.Contains(string(status), "Seccomp:\t0")
})
