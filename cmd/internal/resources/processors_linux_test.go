package resources

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestProcessorsFollowTheLoad(t *testing.T) {
	fixture.Slow(t)
	if runtime.GOMAXPROCS(0) == 1 || runtime.NumCPU() == 1 || os.Getenv("GOMAXPROCS") != "" {
		t.Skip("needs the runtime's default of several processors")
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { AdaptProcessors(ctx) })
	single := func(want bool) error {
		if n := runtime.GOMAXPROCS(0); (n == 1) != want {
			return fmt.Errorf("%d processors", n)
		}
		return nil
	}
	fixture.Eventually(t, func() error { return single(true) })
	fixture.Eventually(t, func() error {
		// The test sends the timer's signals itself, because a loaded host may grant it little CPU time.
		fixture.Must(t, syscall.Kill(os.Getpid(), syscall.SIGVTALRM))
		return single(false)
	})
}

func TestExplicitProcessorCountStays(t *testing.T) {
	t.Setenv("GOMAXPROCS", "2")
	done := make(chan struct{})
	go func() {
		AdaptProcessors(t.Context())
		close(done)
	}()
	fixture.Receive(t, done, "return")
}

func TestTimerSlackOfRunningThreadsRises(t *testing.T) {
	slack := func() time.Duration {
		n, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0) // a failure gives -1
		return time.Duration(n)
	}
	next := make(chan time.Duration)
	go func() {
		runtime.LockOSThread()
		for range 3 {
			next <- 0
			next <- slack()
		}
	}()
	otherThread := func() time.Duration { <-next; return <-next }
	before := otherThread()

	t.Setenv("GOMAXPROCS", "2")
	CoalesceTimers()
	if got := otherThread(); got != before {
		t.Errorf("with GOMAXPROCS, the slack went from %v to %v", before, got)
	}

	want := before
	_, _, withCgo := syscall.AllThreadsSyscall(unix.SYS_GETPID, 0, 0, 0)
	if withCgo == 0 && before == defaultTimerSlack {
		want = timerSlack
	}
	t.Setenv("GOMAXPROCS", "")
	CoalesceTimers()
	if got := otherThread(); got != want {
		t.Errorf("the slack is %v, want %v", got, want)
	}
}
