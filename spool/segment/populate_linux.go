package segment

import (
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// longPopulate is the size from which handing over the processor costs little, even if all pages are in memory.
const longPopulate = 128 << 10

var cannotPopulate atomic.Bool

// Populate brings [from, to) of a mapped file into memory, in a system call. What the disk
// cannot read, and on kernels before 5.14 all of it, is left to whoever touches it.
func Populate(mapped []byte, from, to int64) {
	if cannotPopulate.Load() {
		return
	}
	from -= from % int64(os.Getpagesize())
	var err error
	if to-from >= longPopulate {
		err = madviseBlocking(mapped[from:to], unix.MADV_POPULATE_READ)
	} else {
		err = unix.Madvise(mapped[from:to], unix.MADV_POPULATE_READ)
	}
	if err == unix.EINVAL {
		cannotPopulate.Store(true)
	}
}
