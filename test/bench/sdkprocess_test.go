//go:build interop

package bench

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/test/harness"
)

// A clientProcess is a child that executes the commands described in sdkclient.
type clientProcess struct {
	process
	child  *os.Process
	stdin  io.Writer
	stdout *bufio.Scanner
	log    string // path of its standard error
}

// startClient runs a command line until the benchmark ends. It may begin with environment variables.
func startClient(b *testing.B, argv ...string) *clientProcess {
	dir := b.TempDir()
	log, err := os.Create(filepath.Join(dir, "log"))
	must(b, err)
	cmd := exec.Command("env", argv...)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir}, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	stdin, err := cmd.StdinPipe()
	must(b, err)
	stdout, err := cmd.StdoutPipe()
	must(b, err)
	must(b, cmd.Start())
	must(b, log.Close())
	b.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	return &clientProcess{process(cmd.Process.Pid), cmd.Process, stdin, bufio.NewScanner(stdout), log.Name()}
}

// execute sends one command and returns the time that the client reports for it.
func (c *clientProcess) execute(b *testing.B, command ...any) (elapsed time.Duration) {
	timeout := time.AfterFunc(harness.Patience, func() { _ = c.child.Kill() })
	defer timeout.Stop()
	_, err := fmt.Fprintln(c.stdin, command...)
	for err == nil && c.stdout.Scan() {
		if _, err := fmt.Sscanf(c.stdout.Text(), "elapsed %d", &elapsed); err == nil {
			return elapsed
		}
	}
	text, err := os.ReadFile(c.log)
	must(b, err)
	b.Fatalf("the client failed, or did not finish %v within %v:\n%s", command, harness.Patience, text)
	return 0
}

// cpuTime returns the user and system time of all threads so far.
func (p process) cpuTime(b *testing.B) time.Duration {
	var t unix.Timespec
	must(b, unix.ClockGettime(^int32(p)<<3|2, &t)) // the id that clock_getcpuclockid(3) returns
	return time.Duration(t.Nano())
}

// peakRSS returns the largest resident set size so far, in bytes.
func (p process) peakRSS(b *testing.B) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p))
	must(b, err)
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	var kib int
	_, err = fmt.Sscan(rest, &kib)
	must(b, err)
	return kib << 10
}
