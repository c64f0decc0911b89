package resources

import (
	"context"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// With several processors, the Go runtime wakes a second thread whenever one goroutine hands a message to another.
// A nearly idle process is cheaper on one processor. A system call that blocks releases the processor, as usual.
const (
	// A process is busy once it has used busyCPU of user time within busyWithin.
	busyCPU, busyWithin = 50 * time.Millisecond, 200 * time.Millisecond
	// It is idle again once it uses less than idleCPU in idleFor.
	idleCPU, idleFor = 300 * time.Millisecond, 2 * time.Second
)

// AdaptProcessors keeps the process on one processor while it is not busy, until ctx ends. The kernel signals
// the use of CPU time, so an idle process does not wake for this.
func AdaptProcessors(ctx context.Context) {
	if os.Getenv("GOMAXPROCS") != "" || runtime.GOMAXPROCS(0) == 1 {
		return
	}
	used := make(chan os.Signal, 1)
	signal.Notify(used, unix.SIGVTALRM)
	defer signal.Stop(used) // the runtime ignores a later signal
	defer runtime.SetDefaultGOMAXPROCS()
	for busy := true; ; {
		cpu, idle := busyCPU, (<-chan time.Time)(nil)
		if busy {
			cpu, idle = idleCPU, time.After(idleFor)
		}
		began, faults := time.Now(), majorFaults()
		if _, err := unix.Setitimer(unix.ItimerVirtual, unix.MakeItimerval(0, cpu)); err != nil {
			return
		}
		select {
		case <-used:
			if !busy && (time.Since(began) < busyWithin || majorFaults() != faults) {
				busy = true
				runtime.SetDefaultGOMAXPROCS()
			}
		case <-idle:
			if majorFaults() == faults {
				busy = false
				runtime.GOMAXPROCS(1)
			}
		case <-ctx.Done():
			return
		}
	}
}

// The kernel may delay a thread's timers by its timer slack, so that several expire together.
const defaultTimerSlack, timerSlack = 50 * time.Microsecond, time.Millisecond

// CoalesceTimers raises the timer slack of all threads, unless the user has chosen one or has set GOMAXPROCS.
// From a message's first system call until the process is idle again, the runtime's monitor thread sleeps 20 µs
// at a time. That polling is an eighth of what a lone message costs, and slack is the only way to slow it down.
//
// The call stops the world until every system call has returned, so it must precede all work on a disk.
func CoalesceTimers() {
	slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil || time.Duration(slack) != defaultTimerSlack || os.Getenv("GOMAXPROCS") != "" {
		return
	}
	// A build with cgo does not support the call, and keeps the default.
	_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
}

// majorFaults returns the number of page faults that have waited for a disk. They make a process busy too,
// because a goroutine keeps its processor during that wait.
func majorFaults() int {
	var usage unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &usage) // fails only for wrong arguments
	return int(usage.Majflt)
}
