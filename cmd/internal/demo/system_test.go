//go:build system

package demo_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// A session is a running 'sluice demo'.
type session struct {
	t     *testing.T
	cmd   *exec.Cmd
	lines *bufio.Scanner
	tmp   string
	pids  map[string]int // by node
}

var nodePID = regexp.MustCompile(`^(\d) +(\d+) +127|node (\d) \(pid (\d+)\)`)

func startDemo(t *testing.T) *session {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	s := &session{t: t, cmd: exec.CommandContext(ctx, harness.Binary(), "demo", "--restart-after", "2s"), tmp: t.TempDir(), pids: map[string]int{}}
	s.cmd.Env, s.cmd.Stderr = []string{"TMPDIR=" + s.tmp, "SLUICE_ROLES=sidecar"}, t.Output()
	out, err := s.cmd.StdoutPipe()
	if err == nil {
		err = s.cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cancel(); _ = s.cmd.Wait() })
	s.lines = bufio.NewScanner(out)
	return s
}

// await reads the output until each pattern has matched a line, and returns the first group of the last match.
func (s *session) await(patterns ...string) (group string) {
	s.t.Helper()
	missing := map[string]bool{}
	for _, p := range patterns {
		missing[p] = true
	}
	for len(missing) > 0 && s.lines.Scan() {
		line := s.lines.Text()
		s.t.Log(line)
		if m := nodePID.FindStringSubmatch(line); m != nil {
			s.pids[m[1]+m[3]], _ = strconv.Atoi(m[2] + m[4])
		}
		for p := range missing {
			if m := regexp.MustCompile(p).FindStringSubmatch(line); m != nil {
				delete(missing, p)
				group = m[len(m)-1]
			}
		}
	}
	if len(missing) > 0 {
		s.t.Fatalf("the output has ended without %v", missing)
	}
	return group
}

// leftovers returns an error while a node runs or a file exists.
func (s *session) leftovers(context.Context) error {
	if len(s.pids) != 3 {
		return fmt.Errorf("the demo has named the nodes %v", s.pids)
	}
	for node, pid := range s.pids {
		if command, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); len(command) > 0 { // a zombie has none
			return fmt.Errorf("node %s still runs", node)
		}
	}
	if files, err := filepath.Glob(filepath.Join(s.tmp, "*")); err != nil || len(files) > 0 {
		return errors.Join(fmt.Errorf("%v remains", files), err)
	}
	return nil
}

func TestDemoSurvivesItsMasterAndEndsOnInterrupt(t *testing.T) {
	t.Parallel()
	s := startDemo(t)
	master := s.await(`^Node (\d) is the master`)
	dir := s.await(`controller status --data (.*)`)
	if err := syscall.Kill(s.pids[master], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	s.await("node "+master+` has ended \(signal: killed\)`, "is the master; sends paused for", "no message is missing", "node "+master+" .* is back and in sync")
	err := harness.Eventually(func(ctx context.Context) error {
		out, err := exec.CommandContext(ctx, harness.Binary(), "controller", "status", "--data", dir).CombinedOutput()
		if err != nil || !regexp.MustCompile(`(?m)^broker-a .* master +yes +yes`).Match(out) {
			return errors.Join(errors.New(string(out)), err)
		}
		return nil
	})
	if err := errors.Join(err, s.cmd.Process.Signal(os.Interrupt), s.cmd.Wait(), s.leftovers(t.Context())); err != nil {
		t.Error(err)
	}
}

// This demo runs beside the other test's, so it also shows that they select different ports.
func TestKilledDemoLeavesNothing(t *testing.T) {
	t.Parallel()
	s := startDemo(t)
	s.await("Ctrl-C")
	if err := errors.Join(s.cmd.Process.Kill(), harness.Eventually(s.leftovers)); err != nil {
		t.Error(err)
	}
}
