//go:build system

package scale

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// coreShare returns FLEET_CPU, the share of a CPU core that the core gets while the fleet returns. 0 is no limit.
func coreShare(t *testing.T) float64 {
	text := os.Getenv("FLEET_CPU")
	if text == "" {
		return 0
	}
	share, err := strconv.ParseFloat(text, 64)
	if err != nil || share <= 0 {
		t.Fatal("FLEET_CPU must be a positive number, such as 0.25")
	}
	return share
}

// throttle holds a process to a share of a CPU core until done is closed. Like a control group's quota, it stops the
// process for the rest of a period once that has used its time, but it needs no privileges.
func throttle(pid int, share float64, done <-chan struct{}) {
	const period, step = 100 * time.Millisecond, 2 * time.Millisecond
	used := func() time.Duration {
		var t unix.Timespec
		_ = unix.ClockGettime(int32(^pid<<3|2), &t) // the process's CPU clock; see clock_getcpuclockid(3)
		return time.Duration(t.Nano())
	}
	quota := time.Duration(share * float64(period))
	for allowed, periods := used(), time.Tick(period); ; {
		allowed = min(allowed, used()) + quota
		for ends := time.Now().Add(period - step); used() < allowed && time.Now().Before(ends); {
			time.Sleep(step)
		}
		if used() >= allowed {
			_ = syscall.Kill(pid, syscall.SIGSTOP) // the test notices a process that has ended
		}
		select {
		case <-periods:
		case <-done:
		}
		_ = syscall.Kill(pid, syscall.SIGCONT)
		select {
		case <-done:
			return
		default:
		}
	}
}

// weather runs a step in which the fleet returns, while an operator runs commands at the core.
func (c *fleetCore) weather(step func()) {
	done := make(chan struct{})
	var beside sync.WaitGroup
	defer beside.Wait()
	defer close(done)
	if share := coreShare(c.t); share > 0 {
		beside.Go(func() { throttle(c.PID(), share, done) })
	}
	beside.Go(func() { c.operate(done) })
	step()
}

// operate runs an operator's commands in turn until done is closed, and notes how long they take. Each must succeed.
func (c *fleetCore) operate(done <-chan struct{}) {
	commands := []string{"status", "cluster list", "topic describe " + fleetTopic, "edge list"}
	var times []time.Duration
	for i := 0; ; i++ {
		select {
		case <-time.After(2 * time.Second):
		case <-done:
			if len(times) > 0 {
				note(c.t, fmt.Sprintf("%d commands of an operator meanwhile, median (range)", len(times)), "", "%s", spread(times))
			}
			return
		}
		began := time.Now()
		c.command(strings.Fields(commands[i%len(commands)])...)
		times = append(times, time.Since(began))
	}
}

// noteReturn notes by when each tenth of the edges had drained. Equal steps show a steady rate.
func noteReturn(t *testing.T, edges []edgeResult) {
	var last []time.Duration
	for _, e := range edges {
		last = append(last, e.LastAck)
	}
	slices.Sort(last)
	var tenths []string
	for i := 1; i <= 10; i++ {
		tenths = append(tenths, short(last[(i*len(last)-1)/10]))
	}
	note(t, "each tenth of the edges has drained by", "", "%s", strings.Join(tenths, " "))
}
