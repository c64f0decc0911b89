//go:build soak

package soak

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/netns"
	"github.com/sluicemq/sluice/test/soak/wallclock"
)

const diskSize = 128 << 20

// A host is a machine with its own network namespace, boot id, clocks and disk. It runs one process.
// Only the goroutine that injects its site's faults changes it.
type host struct {
	*run
	*netns.Host
	site  *site
	name  string
	disk  *harness.LossyDisk
	moves int // of the data directory
	admin *http.Client
	clock *wallclock.Clock

	stepped atomic.Bool // the clock, since the host last ended a round as the master

	boots  *rand.Rand
	booted atomic.Int64                  // seconds of the real monotonic clock
	child  atomic.Pointer[harness.Child] // nil unless the process should respond
}

func newHost(at *site, name string) *host {
	h := &host{run: at.run, Host: at.network.AddHost(), site: at, name: name, boots: at.random("boots of " + name)}
	h.disk = harness.NewLossyDisk(h.t, h.random("disk of "+name), h.dataName())
	h.admin = h.HTTPClient()
	h.admin.Timeout = requestTimeout
	var err error
	h.clock, err = wallclock.New(h.file(".clock"))
	h.must(err)
	h.boot()
	return h
}

func (h *host) dataName() string { return fmt.Sprint("data-", h.moves) }

func (h *host) data() string { return filepath.Join(h.disk.Mountpoint, h.dataName()) }

// backing returns the real directory behind data.
func (h *host) backing() string { return filepath.Join(h.disk.Backing(), h.dataName()) }

func (h *host) file(suffix string) string { return h.path(h.name + suffix) }

// boot switches the host on, with a disk that has just been mounted.
func (h *host) boot() {
	id := fmt.Sprintf("%08x-%04x-4000-8000-%012x\n", h.boots.Uint32(), h.boots.Uint32N(1<<16), h.boots.Uint64N(1<<48))
	h.must(os.WriteFile(h.file(".boot"), []byte(id), 0o644))
	var now unix.Timespec
	h.must(unix.ClockGettime(unix.CLOCK_MONOTONIC, &now))
	seconds, _ := now.Unix()
	h.booted.Store(seconds)
	h.disk.FS.SetSize(diskSize)
	h.Plug()
}

// hasTimeNamespaces reports whether the kernel can restart a host's monotonic clock at each boot.
var hasTimeNamespaces = sync.OnceValue(func() bool { return exec.Command("unshare", "--time", "--monotonic=-1", "true").Run() == nil })

// start starts the processes of hosts together, and waits until they respond.
func start(hosts ...*host) {
	for _, h := range hosts {
		h.launch()
	}
	for _, h := range hosts {
		h.await("the start of "+h.name, func() error {
			_, err := h.status()
			return err
		})
	}
}

func (h *host) launch() {
	h.configure()
	args := []string{"--mount", "--propagation", "slave"}
	if hasTimeNamespaces() {
		args = append(args, "--time", fmt.Sprint("--monotonic=", -h.booted.Load()), fmt.Sprint("--boottime=", -h.booted.Load()))
	}
	const script = `mount --bind "$1.boot" /proc/sys/kernel/random/boot_id && exec "$0" run -c "$1.yaml" >>"$1.log" 2>&1`
	cmd := exec.Command("unshare", append(args, "sh", "-c", script, harness.Binary(), h.file(""))...)
	cmd.Env = h.clock.Environ()
	child := h.Launch(func() *harness.Child { return harness.Spawn(h.t, h.name, cmd) })
	h.child.Store(child)
	h.background.Go(func() {
		select {
		case <-h.ctx.Done():
		case <-child.Ended():
			if h.child.Load() == child {
				h.fatalf("%s ended by itself:\n%s", h.name, h.logTail())
			}
		}
	})
}

func (h *host) kill() { h.child.Swap(nil).Kill() }

// stop shuts the process down. That must be clean, unless the process reaches its own time limit on an overloaded machine.
func (h *host) stop() (clean bool) {
	child := h.child.Swap(nil)
	h.must(syscall.Kill(child.PID(), syscall.SIGTERM))
	select {
	case <-child.Ended():
	case <-time.After(timeout):
		h.fatalf("%s does not stop", h.name)
	}
	err := child.Wait()
	if err == nil {
		return true
	}
	if h.overload() == 1 || !strings.Contains(h.logTail(), "sluice: not stopped within") {
		h.fatalf("%s has stopped with %v:\n%s", h.name, err, h.logTail())
	}
	h.logf("%s has reached the time limit of its shutdown", h.name)
	return false
}

func (h *host) logTail() string {
	log, err := os.ReadFile(h.file(".log"))
	h.must(err)
	return string(log[max(0, len(log)-2048):])
}

// freeze suspends the process until thaw is called. The host still accepts connections.
func (h *host) freeze() (thaw func()) {
	child := h.child.Swap(nil)
	h.must(syscall.Kill(child.PID(), syscall.SIGSTOP))
	return func() {
		h.must(syscall.Kill(child.PID(), syscall.SIGCONT))
		h.child.Store(child)
	}
}

// powerOff silences hosts at once, and ends their processes.
func powerOff(hosts ...*host) {
	for _, h := range hosts {
		h.Unplug()
	}
	for _, h := range hosts {
		h.kill()
	}
}

// powerOn starts hosts with what a power cut has left on their disks.
func powerOn(hosts ...*host) {
	for _, h := range hosts {
		h.disk.Restore()
		h.boot()
	}
	start(hosts...)
}

// sluice runs the binary on the host, and returns its standard output.
func (h *host) sluice(args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(h.ctx, timeout)
	defer cancel()
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, harness.Binary(), args...)
	cmd.Env = h.clock.Environ()
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := h.Do(cmd.Run); err != nil {
		return nil, fmt.Errorf("%s: sluice %v: %w: %s%s", h.name, args, err, &stdout, &stderr)
	}
	return stdout.Bytes(), nil
}

// command runs a command against the host's process.
func (h *host) command(args ...string) error {
	_, err := h.sluice(append(args, "-c", h.file(".yaml"))...)
	return err
}

// keepEvidence saves the host's status and disk beside its log, and ends the process with a dump of its goroutines.
func (h *host) keepEvidence() {
	if status, err := h.get("/v1/status"); err == nil {
		_ = os.WriteFile(h.file(".status.json"), status, 0o644)
	}
	if child := h.child.Swap(nil); child != nil {
		select {
		case <-child.Ended():
		default:
			_ = syscall.Kill(child.PID(), syscall.SIGQUIT)
			<-child.Ended()
		}
	}
	if err := copyTree(h.backing(), h.file(".data")); err != nil {
		h.t.Log(err)
	}
}

// copyTree replaces one directory with a copy of another.
func copyTree(from, to string) error {
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	if out, err := exec.Command("cp", "-a", from, to).CombinedOutput(); err != nil {
		return fmt.Errorf("cannot copy %s: %w: %s", from, err, out)
	}
	return nil
}
