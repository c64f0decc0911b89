//go:build system

package doors

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"testing"

	"github.com/sluicemq/sluice/sockets/socketstest"
	"github.com/sluicemq/sluice/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// A host has a sidecar with both doors on a port and a socket. Its upstream is away.
type host struct {
	harness.Edge
	rocketSocket, httpSocket string
}

func newHost(t *testing.T) *host {
	dir := socketstest.Dir(t)
	h := &host{harness.Edge{RocketMQ: harness.FreeAddr(t), HTTP: harness.FreeAddr(t)}, dir + "/rocketmq.sock", dir + "/http.sock"}
	h.Config = harness.WriteConfig(t, "sidecar", `
roles: [sidecar]
data: %s
reload: {watch: false, window: 0s}
sidecar:
  max_message: 64KiB
  store: {segment: 1MiB, index: false}
  inputs:
    rocketmq: {listen: "%s", unix: {path: "%s", users: [%d]}}
    http: {listen: "%s", unix: {path: "%s", mode: owner}}
  upstreams: {core: {kind: rocketmq, namesrv: ["%s"]}}
`, t.TempDir(), h.RocketMQ, h.rocketSocket, os.Getuid(), h.HTTP, h.httpSocket, harness.FreeAddr(t))
	return h
}

func (h *host) answers(ctx context.Context) error {
	_, err := h.Get(ctx, "/healthz")
	return err
}

func (h *host) command(t *testing.T, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Stderr = "../../examples", t.Output()
	cmd.Env = append(os.Environ(), "SIDECAR=http://"+h.HTTP, "no_proxy=*")
	return cmd
}

func TestExamplesWorkWhileTheUpstreamIsAway(t *testing.T) {
	for _, tool := range []string{"python3", "curl"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Fatal(err)
		}
	}
	h, bin := newHost(t), t.TempDir()
	if out, err := exec.Command("go", "build", "-o", bin, "../../examples/...").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	crashed := harness.Launch(t, "sidecar", h.Config)
	crashed.Ready(h.answers)
	crashed.Kill() // which leaves the files of its sockets
	harness.Launch(t, "sidecar", h.Config).Ready(h.answers)
	if info, err := os.Stat(h.httpSocket); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("a socket for its owner is %v (%v)", info, err)
	}
	unix := "unix:" + h.rocketSocket
	for _, args := range [][]string{
		{"./send.py", "1", "2"},
		{"./send.sh", "3"},
		{"env", "SOCKET=" + h.httpSocket, "SIDECAR=http://sidecar", "./send.sh", "4"},
		{bin + "/producer", "-to", unix, "5"},
		{bin + "/producer", "-to", h.RocketMQ, "6"},
		{harness.Binary(), "send", "-n", unix, "--timeout", "1m", "--ordering-key", "pump-7", "readings", "7"},
	} {
		if out, err := h.command(t, args...).Output(); err != nil || !bytes.Contains(out, []byte("flushed")) {
			t.Fatalf("%v: %v, says %q", args, err, out)
		}
	}
	for _, args := range [][]string{
		{"./follow.py"},
		{bin + "/consumer", "-from", unix},
		{harness.Binary(), "consume", "-n", unix, "--group", "cli", "--from", "first", "readings"},
	} {
		wantOutput(t, h.command(t, args...), "1\n2\n3\n4\n5\n6\n7\n")
	}
}

// wantOutput runs a program until it has printed as much as is wanted.
func wantOutput(t *testing.T, cmd *exec.Cmd, want string) {
	t.Helper()
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	got := make([]byte, len(want))
	if _, err := io.ReadFull(out, got); err != nil || string(got) != want {
		t.Errorf("%v printed %q (%v), want %q", cmd.Args, got, err, want)
	}
	_ = cmd.Process.Kill()
	_ = cmd.Wait() // says that it was killed
}
