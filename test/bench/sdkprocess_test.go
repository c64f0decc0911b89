//go:build interop

package bench

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
)

// clockTick is the unit of CPU time in /proc.
const clockTick = 10 * time.Millisecond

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
	fields := p.procFields(b, "stat", ") ") // from the third field of proc_pid_stat(5)
	return time.Duration(atoi(b, fields[11])+atoi(b, fields[12])) * clockTick
}

// peakRSS returns the largest resident set size so far, in bytes.
func (p process) peakRSS(b *testing.B) int {
	return atoi(b, p.procFields(b, "status", "VmHWM:")[0]) << 10
}

// procFields returns the words after a marker in one of the process's files under /proc.
func (p process) procFields(b *testing.B, file, marker string) []string {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", p, file))
	must(b, err)
	_, rest, found := strings.Cut(string(text), marker)
	if !found {
		b.Fatalf("no %q in /proc/%d/%s", marker, p, file)
	}
	return strings.Fields(rest)
}

func atoi(b *testing.B, text string) int {
	n, err := strconv.Atoi(text)
	must(b, err)
	return n
}
