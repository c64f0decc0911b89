package segment

import (
	"syscall"
	"unsafe"
)

// The runtime keeps these two for callers outside it; see go.dev/issue/67401.

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

// madviseBlocking gives up its processor before it calls madvise(2). An ordinary system call keeps the processor until the
// runtime's monitor notices, which takes up to 20 ms. Nothing may grow the stack before exitsyscall.
//
//go:nosplit
//go:norace
func madviseBlocking(data []byte, advice uintptr) error {
	start := unsafe.Pointer(unsafe.SliceData(data))
	entersyscallblock()
	_, _, errno := syscall.RawSyscall6(syscall.SYS_MADVISE, uintptr(start), uintptr(len(data)), advice, 0, 0, 0)
	exitsyscall()
	if errno != 0 {
		return errno
	}
	return nil
}
