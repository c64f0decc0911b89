// Package hook is the part of package wallclock that runs in the program under test.
package hook

import (
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"
)

// Variable names the environment variable with the path of a clock's file. Without it, a process has the machine's time.
const Variable = "WALL_CLOCK_FILE"

// FileSize is the size of a clock's file, which holds the seconds to add in the machine's byte order.
const FileSize = 8

// Map returns the number in a clock's file, in memory that all processes share. It stays mapped until the process ends.
func Map(path string) (*atomic.Int64, error) {
	fd, err := syscall.Open(path, syscall.O_RDWR|syscall.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = syscall.Close(fd) }()
	memory, err := syscall.Mmap(fd, 0, FileSize, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		return nil, err
	}
	return (*atomic.Int64)(unsafe.Pointer(&memory[0])), nil
}

// These have no initializers, because other packages may read the time before this one is initialized.
var (
	opening sync.Once
	seconds *atomic.Int64
)

func open() {
	path, found := syscall.Getenv(Variable)
	if !found {
		seconds = new(atomic.Int64)
		return
	}
	var err error
	seconds, err = Map(path)
	if err != nil {
		panic("cannot map the clock " + path + ": " + err.Error())
	}
}

//go:linkname machineNow time.now
func machineNow() (sec int64, nsec int32, monotonic int64)

// Now is what time.Now calls in place of the runtime.
//
//go:linkname Now time.shiftedNow
func Now() (sec int64, nsec int32, monotonic int64) {
	opening.Do(open)
	sec, nsec, monotonic = machineNow()
	return sec + seconds.Load(), nsec, monotonic
}
