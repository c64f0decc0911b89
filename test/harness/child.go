package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Patience bounds every wait.
const Patience = 60 * time.Second

// A Child is one life of the binary. It ends with the test that started it.
type Child struct {
	t     testing.TB
	name  string
	cmd   *exec.Cmd
	born  time.Time
	ended chan struct{} // closed when it has been waited for
	err   error         // valid then
	logs  tail
}

// Launch starts the binary with a configuration file.
func Launch(t *testing.T, name, config string) *Child { return LaunchTB(t, name, config) }

// LaunchTB is Launch for tests and benchmarks.
// Each setting has the form key=value.
func LaunchTB(t testing.TB, name, config string, settings ...string) *Child {
	t.Helper()
	cmd := exec.Command(binary, "run", "-c", config)
	for _, setting := range settings {
		cmd.Args = append(cmd.Args, "--set", setting)
	}
	return SpawnTB(t, name, cmd)
}

// Spawn starts any program as a child.
func Spawn(t *testing.T, name string, cmd *exec.Cmd) *Child { return SpawnTB(t, name, cmd) }

// SpawnTB is Spawn for tests and benchmarks.
func SpawnTB(t testing.TB, name string, cmd *exec.Cmd) *Child {
	t.Helper()
	c := &Child{t: t, name: name, cmd: cmd, ended: make(chan struct{})}
	c.cmd.Stdout, c.cmd.Stderr = &c.logs, &c.logs
	// A child of a test that is itself killed must not live on.
	if c.cmd.SysProcAttr == nil {
		c.cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	c.cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	c.born = time.Now()
	if err := c.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		c.err = c.cmd.Wait()
		close(c.ended)
	}()
	t.Cleanup(func() {
		c.Kill()
		if t.Failed() && c.logs.String() != "" {
			t.Logf("%s said last:\n%s", c.name, c.logs.String())
		}
	})
	return c
}

// PID is the process id.
func (c *Child) PID() int { return c.cmd.Process.Pid }

// Output returns the end of what the child has written to both streams so far.
func (c *Child) Output() string { return c.logs.String() }

// Ended is closed when the child has ended.
func (c *Child) Ended() <-chan struct{} { return c.ended }

// Wait waits for the child's end, and returns nil if its exit status is 0.
func (c *Child) Wait() error {
	<-c.ended
	return c.err
}

// Kill ends the child as kill -9 does, and returns when it is gone.
func (c *Child) Kill() {
	_ = c.cmd.Process.Kill()
	<-c.ended
	if text := c.logs.String(); strings.Contains(text, "DATA RACE") || strings.Contains(text, "panic:") {
		c.t.Errorf("%s said:\n%s", c.name, text)
	}
}

// Stop asks the child to end and demands that it does so cleanly.
func (c *Child) Stop() {
	c.t.Helper()
	if err := c.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		c.t.Fatalf("stop %s: %v", c.name, err)
	}
	late := time.NewTimer(Patience)
	defer late.Stop()
	select {
	case <-c.ended:
		if c.err != nil {
			c.t.Fatalf("%s did not stop cleanly: %v", c.name, c.err)
		}
	case <-late.C:
		c.t.Fatalf("%s does not stop", c.name)
	}
}

// Ready asks until the child answers, and returns how long that took since its
// birth.
func (c *Child) Ready(ask func(ctx context.Context) error) time.Duration {
	c.t.Helper()
	err := Eventually(func(ctx context.Context) error {
		select {
		case <-c.ended:
			return fmt.Errorf("%w: %s: %w", errGone, c.name, c.err)
		default:
			return ask(ctx)
		}
	})
	if err != nil {
		c.t.Fatalf("%s is not ready: %v", c.name, err)
	}
	return time.Since(c.born)
}

var errGone = errors.New("ended by itself")

// Eventually asks every few milliseconds until the answer is nil, or time is up.
func Eventually(ask func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for {
		err := ask(ctx)
		if err == nil || errors.Is(err, errGone) {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return err
		}
	}
}

// A tail keeps the last of what is written to it.
type tail struct {
	mu   sync.Mutex
	text []byte
}

const tailBytes = 16 << 10

// Write never fails.
func (b *tail) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text = append(b.text, p...)
	if len(b.text) > 2*tailBytes {
		b.text = append(b.text[:0], b.text[len(b.text)-tailBytes:]...)
	}
	return len(p), nil
}

func (b *tail) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return string(b.text)
}

// WriteConfig writes a configuration file.
func WriteConfig(t *testing.T, name, format string, args ...any) string {
	return WriteConfigTB(t, name, format, args...)
}

// WriteConfigTB is WriteConfig for tests and benchmarks.
func WriteConfigTB(t testing.TB, name, format string, args ...any) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name+".yaml")
	text := strings.TrimLeft(fmt.Sprintf(format, args...), "\n")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
