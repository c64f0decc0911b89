package demo

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/control"
)

// A member is one node of the cluster. It keeps its directory and ports across restarts.
type member struct {
	id        int
	dir       string
	firstPort int
	pid       atomic.Int64 // of the latest process
	joined    atomic.Bool  // the group has formed
}

func newMember(id int, parent string, block int) *member {
	return &member{id: id, dir: filepath.Join(parent, fmt.Sprint(id)), firstPort: block + 10*id}
}

func (m *member) address(digit int) string { return loopback(m.firstPort + digit) }
func (m *member) configFile() string       { return m.dir + ".yaml" }
func (m *member) logFile() string          { return m.dir + ".log" }

const configTemplate = `cluster: {members: [%s], self: node%d}
data: %q
broker.store: {segment: 16MiB, max_bytes: 256MiB}
`

func (m *member) configure(all []*member) error {
	var members []string
	for _, other := range all {
		members = append(members, fmt.Sprintf("node%d=%s", other.id, other.address(namesrvPort)))
	}
	return os.WriteFile(m.configFile(), fmt.Appendf(nil, configTemplate, strings.Join(members, ", "), m.id, m.dir), 0o600)
}

// run runs the node's process until it ends, or kills it when ctx ends. It returns how the process ended.
func (m *member) run(ctx context.Context, binary string, lease *os.File) (outcome string) {
	log, err := os.OpenFile(m.logFile(), os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o600)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = log.Close() }()
	cmd := exec.CommandContext(ctx, binary, "run", "-c", m.configFile())
	cmd.Env = []string{} // the user's SLUICE_ variables would override the file
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles, cmd.SysProcAttr = log, log, []*os.File{lease}, childAttributes()
	runtime.LockOSThread() // the child dies with the thread that started it
	defer runtime.UnlockOSThread()
	if err := cmd.Start(); err != nil {
		return err.Error()
	}
	m.pid.Store(int64(cmd.Process.Pid))
	switch err := cmd.Wait(); {
	case err == nil:
		return "stopped gracefully"
	case cmd.ProcessState.ExitCode() > 0:
		return lastLine(log)
	default:
		return err.Error()
	}
}

// lastLine returns the last line of a log, or its last 1 KiB.
func lastLine(log *os.File) string {
	info, err := log.Stat()
	if err != nil {
		return err.Error()
	}
	tail := make([]byte, min(info.Size(), 1<<10))
	n, _ := log.ReadAt(tail, info.Size()-int64(len(tail)))
	tail = bytes.TrimSpace(tail[:n])
	return string(tail[bytes.LastIndexByte(tail, '\n')+1:])
}

func (m *member) call(ctx context.Context, method, route string, out any) error {
	return control.Client{Sockets: node.ControlSockets(m.dir)}.Call(ctx, method, route, nil, out)
}

// inSync returns the node's status if it serves, or follows as a member of the in-sync set.
func (m *member) inSync(ctx context.Context) (*replica.Status, error) {
	s := new(replica.Status)
	if err := m.call(ctx, http.MethodGet, replica.StatusRoute, s); err != nil {
		return nil, fmt.Errorf("node %d: %w", m.id, err)
	}
	if s.Ready() || s.State == replica.Following && s.InSync {
		return s, nil
	}
	return nil, fmt.Errorf("node %d is %s: %s", m.id, s.State, s.Problem)
}
