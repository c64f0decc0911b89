//go:build system

package guides

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// report matches a command that changes nothing, and whose output follows the state of a node with a delay.
var report = regexp.MustCompile(`\Asluice (status|gaps|group lag|edge (status|commands) \S+|\w+ (list|status))( -.*)?\n\z`)

// reportPause is the time between two runs of a report, each of which starts a process.
const reportPause = 250 * time.Millisecond

// A shell is one bash session in an empty directory, with the binary under test on its PATH. It has its own network
// namespace, so it can use the default ports, and reaches no other host.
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
	pipe, inherited, err := os.Pipe()
	fixture.Must(t, err)
	s := &shell{t: t, dir: t.TempDir(), outputs: t.TempDir(), pipe: pipe, codes: bufio.NewReader(pipe)}
	bash := exec.Command("unshare", "--net", "--map-root-user", "bash")
	bash.Dir, bash.ExtraFiles = s.dir, []*os.File{inherited}
	bash.Env = []string{
		"PATH=" + filepath.Dir(harness.Binary()) + ":" + os.Getenv("PATH"), "HOME=" + s.dir, "LC_ALL=C",
		"GORACE=atexit_sleep_ms=0 halt_on_error=1",
	}
	bash.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	s.input, err = bash.StdinPipe()
	fixture.Must(t, err)
	fixture.Must(t, errors.Join(bash.Start(), inherited.Close()))
	t.Cleanup(func() { s.stop(bash) })
	s.mustRun("trap 'kill -KILL -$$' EXIT") // in case the test process is killed, which closes the input
	// "wait" returns 137 for a process that the page has killed on purpose.
	s.mustRun(`trap '[[ $?/$BASH_COMMAND = 137/wait* ]] || failed=1' ERR`)
	s.mustRun("ip link set lo up")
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

// run returns the standard output of commands. It fails if any of them does.
func (s *shell) run(commands string) (string, error) {
	s.t.Helper()
	stdout, stderr := filepath.Join(s.outputs, "stdout"), filepath.Join(s.outputs, "stderr")
	_, err := fmt.Fprintf(s.input, "failed=0; {\n%s\n} </dev/null >'%s' 2>'%s'; echo $(($? ? $? : failed)) >&3\n", commands, stdout, stderr)
	fixture.Must(s.t, errors.Join(err, s.pipe.SetReadDeadline(time.Now().Add(harness.Patience))))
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
	fixture.Must(s.t, err)
	return output
}

// follow runs each step once and compares its output. Like a reader, it repeats a report until that shows the
// expected state.
func (s *shell) follow(steps []step) {
	s.t.Helper()
	for _, step := range steps {
		deadline := time.Now().Add(harness.Patience)
		err := s.try(step)
		for err != nil && report.MatchString(step.commands) && time.Now().Before(deadline) {
			time.Sleep(reportPause)
			err = s.try(step)
		}
		fixture.Must(s.t, err)
	}
}

// try runs a step and compares its output.
func (s *shell) try(step step) error {
	s.t.Helper()
	output, err := s.run(step.commands)
	if err == nil && !step.shows(output) {
		return fmt.Errorf("%s\nprinted:\n%s\nwant:\n%s", step.commands, output, step.output)
	}
	return err
}

func TestAnyFailedCommandFailsItsStep(t *testing.T) {
	s := startShell(t)
	for commands, fails := range map[string]bool{
		"false\ntrue":                           true,
		"false && true":                         true,
		"false || true":                         false,
		"sleep 600 & kill -9 $!; wait $!; true": false,
	} {
		if _, err := s.run(commands); (err != nil) != fails {
			t.Errorf("%q: error %v, want one: %t", commands, err, fails)
		}
	}
}
