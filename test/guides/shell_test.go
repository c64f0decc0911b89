//go:build system

package guides

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
)

// A shell is one bash session in an empty directory, with the binary under test on its PATH.
type shell struct {
	t       *testing.T
	dir     string // where the session starts
	outputs string // holds the output of the last commands
	input   io.Writer
	pipe    *os.File // every process of the session inherits the other end as descriptor 3
	codes   *bufio.Reader
}

// startShell starts a session. It ends with the test, and so do all processes that it has started.
func startShell(t *testing.T) *shell {
	if testing.Short() {
		t.Skip("starts the binary")
	}
	pipe, inherited, err := os.Pipe()
	must(t, err)
	s := &shell{t: t, dir: t.TempDir(), outputs: t.TempDir(), pipe: pipe, codes: bufio.NewReader(pipe)}
	bash := exec.Command("bash")
	bash.Dir, bash.ExtraFiles = s.dir, []*os.File{inherited}
	bash.Env = []string{
		"PATH=" + filepath.Dir(harness.Binary()) + ":" + os.Getenv("PATH"), "HOME=" + s.dir, "LC_ALL=C",
		"GORACE=atexit_sleep_ms=0 halt_on_error=1",
	}
	bash.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	s.input, err = bash.StdinPipe()
	must(t, err)
	must(t, errors.Join(bash.Start(), inherited.Close()))
	t.Cleanup(func() { s.stop(bash) })
	s.mustRun("trap 'kill -KILL -$$' EXIT") // in case the test process is killed, which closes the input
	return s
}

// stop kills the session's process group and waits until its last process has ended.
func (s *shell) stop(bash *exec.Cmd) {
	_ = syscall.Kill(-bash.Process.Pid, syscall.SIGKILL)
	_ = bash.Wait()
	_ = s.pipe.SetReadDeadline(time.Now().Add(harness.Patience))
	if _, err := io.Copy(io.Discard, s.pipe); err != nil {
		s.t.Errorf("a process has outlived its shell: %v", err)
	}
	_ = s.pipe.Close()
	if !s.t.Failed() {
		return
	}
	_ = filepath.Walk(s.dir, func(path string, _ os.FileInfo, _ error) error {
		if filepath.Ext(path) == ".log" {
			text, _ := os.ReadFile(path)
			s.t.Logf("%s:\n%s", path, text)
		}
		return nil
	})
}

// run returns the standard output of commands. It fails if the last of them does.
func (s *shell) run(commands string) (string, error) {
	s.t.Helper()
	stdout, stderr := filepath.Join(s.outputs, "stdout"), filepath.Join(s.outputs, "stderr")
	_, err := fmt.Fprintf(s.input, "{\n%s\n} </dev/null >'%s' 2>'%s'; echo $? >&3\n", commands, stdout, stderr)
	must(s.t, errors.Join(err, s.pipe.SetReadDeadline(time.Now().Add(harness.Patience))))
	code, err := s.codes.ReadString('\n')
	output, _ := os.ReadFile(stdout)
	problems, _ := os.ReadFile(stderr)
	if err != nil {
		s.t.Fatalf("%s\ndid not end: %v\n%s%s", commands, err, output, problems)
	}
	if code != "0\n" {
		return "", fmt.Errorf("%s\nexit code %s%s%s", commands, code, output, problems)
	}
	return string(output), nil
}

func (s *shell) mustRun(commands string) string {
	s.t.Helper()
	output, err := s.run(commands)
	must(s.t, err)
	return output
}

// follow runs each step once and compares its output. Like a reader, it repeats a report until that shows the
// expected state.
func (s *shell) follow(steps []step) {
	s.t.Helper()
	for _, step := range steps {
		check := func(context.Context) error {
			output, err := s.run(step.commands)
			if err == nil && !step.shows(output) {
				return fmt.Errorf("%s\nprinted:\n%s\nwant:\n%s", step.commands, output, step.output)
			}
			return err
		}
		if report.MatchString(step.commands) {
			must(s.t, harness.Eventually(check))
		} else {
			must(s.t, check(s.t.Context()))
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
