//go:build system && scale

package scale

import (
	"fmt"
	"testing"
	"time"
)

// maxCallsPerMessage limits the read and write system calls of a process that gets messages in bursts.
// Sharing them among a burst takes a small part of this, and any call for each message exceeds it.
const maxCallsPerMessage = 0.5

// work is what a process has spent on some messages.
type work struct {
	messages  int64
	wall, cpu time.Duration
	calls     int64 // system calls that read or write
}

// startWork returns a function that tells what a process has spent since this call.
func startWork(t *testing.T, pid int, messages int64) (end func() work) {
	calls := func() int64 { return figure(t, pid, "io", "syscr") + figure(t, pid, "io", "syscw") }
	began, cpuBefore, callsBefore := time.Now(), cpuTime(t, pid), calls()
	return func() work {
		return work{messages: messages, wall: time.Since(began), cpu: cpuTime(t, pid) - cpuBefore, calls: calls() - callsBefore}
	}
}

func (w work) rate() float64 { return float64(w.messages) / w.wall.Seconds() }

func (w work) cpuPerMessage() time.Duration { return w.cpu / time.Duration(w.messages) }

func (w work) callsPerMessage() float64 { return float64(w.calls) / float64(w.messages) }

// wantFewCalls notes the costs of a message, and fails if its system calls exceed maxCallsPerMessage.
func wantFewCalls(t *testing.T, what string, w work) {
	t.Helper()
	note(t, what+": reads and writes, CPU time per message", fmt.Sprintf("≤ %g calls", maxCallsPerMessage),
		"%.3f, %s", w.callsPerMessage(), short(w.cpuPerMessage()))
	if w.callsPerMessage() > maxCallsPerMessage {
		t.Errorf("%s: %.2f reads and writes per message, want at most %g", what, w.callsPerMessage(), maxCallsPerMessage)
	}
}

// speedAim returns the table's text for an aim in wall-clock time. A miss shows there and fails no test,
// because it depends on the host and its load.
func speedAim(aim string, met bool) string {
	if met {
		return aim
	}
	return aim + " (missed in this run)"
}
