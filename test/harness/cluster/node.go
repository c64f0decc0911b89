package cluster

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/netns"
)

// A Node is a host with one sluice process. Only the test's goroutine may call its methods.
type Node struct {
	*netns.Host
	Name string
	ID   int64 // of its replica; 0 if it has none
	// These are the replica's addresses. HTTP is empty for a broker.
	RocketMQ, HTTP, Replication string

	Config string             // file
	Data   string             // directory
	Child  *harness.Child     // the last process
	Disk   *harness.LossyDisk // nil without Options.LossyDisks

	t         testing.TB
	roles     []string // the first is the replica's, if it has one
	paused    bool
	powerless bool
}

func (n *Node) String() string { return n.Name }

// Running reports whether the process exists and is not paused.
func (n *Node) Running() bool {
	if n.Child == nil || n.paused {
		return false
	}
	select {
	case <-n.Child.Ended():
		return false
	default:
		return true
	}
}

// Launch starts the process without waiting for it. After a power cut it first restores the power.
func (n *Node) Launch() {
	n.t.Helper()
	n.RestorePower()
	n.paused = false
	n.Child = n.Host.Launch(func() *harness.Child { return harness.LaunchTB(n.t, n.Name, n.Config) })
}

// RestorePower undoes CutPower without starting the process.
func (n *Node) RestorePower() {
	n.t.Helper()
	if !n.powerless {
		return
	}
	if n.Disk != nil {
		n.Disk.Restore()
	}
	n.powerless = false
	n.Plug()
}

// Start starts the process and waits until it responds.
func (n *Node) Start() {
	n.t.Helper()
	n.Launch()
	n.awaitResponse()
}

func (n *Node) awaitResponse() {
	n.t.Helper()
	n.await("a response", func() (err error) {
		if n.ID == 0 {
			_, err = n.ControllerStatus()
		} else {
			_, err = n.Status()
		}
		return err
	})
}

// Kill is kill -9. The host closes the process's connections.
func (n *Node) Kill() { n.Child.Kill() }

// Stop stops the process gracefully, and demands that it exits with 0.
func (n *Node) Stop() {
	n.t.Helper()
	n.Child.Stop()
}

// Pause sends SIGSTOP. The host still accepts connections and acknowledges packets.
func (n *Node) Pause() { n.signal(syscall.SIGSTOP) }

// Resume undoes Pause.
func (n *Node) Resume() { n.signal(syscall.SIGCONT) }

func (n *Node) signal(s syscall.Signal) {
	n.t.Helper()
	if err := syscall.Kill(n.Child.PID(), s); err != nil {
		n.t.Fatalf("%s: %v: %v", n, s, err)
	}
	n.paused = s == syscall.SIGSTOP
}

// CutPower silences the hosts at once and ends their processes. A lossy disk loses what was not synced.
func CutPower(nodes ...*Node) {
	for _, n := range nodes {
		n.Unplug()
		n.powerless = true
	}
	for _, n := range nodes {
		if n.Disk != nil {
			n.Disk.FS.Cut()
		}
	}
	for _, n := range nodes {
		n.Kill()
	}
}

// StoreDir returns the directory with the replica's files. Change them only while the process is down.
func (n *Node) StoreDir() string {
	n.t.Helper()
	if n.Disk == nil {
		return filepath.Join(n.Data, n.roles[0])
	}
	return filepath.Join(n.Disk.Backing(), n.roles[0])
}

// WipeStore deletes the replica's files. A controller on the host keeps its state. The process must be down.
func (n *Node) WipeStore() {
	n.t.Helper()
	wipe := func(dir string) error {
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
		return os.Mkdir(dir, 0o755)
	}
	n.EditStore(wipe)
}

// EditStore lets edit change the replica's files. The process must be down. A lossy disk loses its power first.
func (n *Node) EditStore(edit func(dir string) error) {
	n.t.Helper()
	if n.Disk != nil {
		n.Disk.RestoreEdited(func() error { return edit(n.StoreDir()) })
	} else if err := edit(n.StoreDir()); err != nil {
		n.t.Fatal(err)
	}
}

// Status returns the status of the node's replica.
func (n *Node) Status() (replica.Status, error) {
	return call[replica.Status](n, http.MethodGet, replica.StatusRoute)
}

// ControllerStatus returns the status of the node's controller.
func (n *Node) ControllerStatus() (controller.Status, error) {
	return call[controller.Status](n, http.MethodGet, controller.StatusRoute)
}

func call[T any](n *Node, method, route string) (response T, err error) {
	if !n.Running() {
		return response, fmt.Errorf("%s is not running", n)
	}
	paths, err := filepath.Glob(filepath.Join(n.Data, "control*.sock"))
	if err != nil || len(paths) == 0 {
		return response, fmt.Errorf("%s has no control socket", n)
	}
	ctx, cancel := context.WithTimeout(context.Background(), harness.Patience)
	defer cancel()
	client := control.Client{Sockets: paths}
	err = client.Call(ctx, method, route, nil, &response)
	return response, err
}

// Await polls the replica's status until it meets a condition, which what describes.
func (n *Node) Await(what string, met func(replica.Status) bool) (status replica.Status) {
	n.t.Helper()
	n.await(what, func() (err error) {
		if status, err = n.Status(); err == nil && !met(status) {
			err = fmt.Errorf("the status is %+v", status)
		}
		return err
	})
	return status
}

func (n *Node) await(what string, check func() error) {
	n.t.Helper()
	Await(n.t, what+" from "+n.Name, func() error {
		if !n.Running() {
			n.t.Fatalf("%s has ended while the test waited for %s", n, what)
		}
		return check()
	})
}

// Try runs a sluice command on the host, with the node's configuration, and returns its output.
func (n *Node) Try(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(n.t.Context(), 2*harness.Patience)
	defer cancel()
	var out []byte
	err := n.Do(func() (err error) {
		out, err = exec.CommandContext(ctx, harness.Binary(), append(args, "-c", n.Config)...).CombinedOutput()
		return err
	})
	if err != nil {
		err = fmt.Errorf("%s: sluice %v: %w\n%s", n, args, err, out)
	}
	return string(out), err
}

// Command is Try, but fails the test unless the command exits with 0.
func (n *Node) Command(args ...string) string {
	n.t.Helper()
	out, err := n.Try(args...)
	if err != nil {
		n.t.Fatal(err)
	}
	return out
}
