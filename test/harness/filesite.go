package harness

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// A FileSite is a secured core that writes the topic "files" into a directory, and an edge that has joined it.
// Both have the configuration that their commands write, with other ports.
type FileSite struct {
	Core, Edge *Child
	Dir        string // where the edge's files appear
	input      string
}

// StartFileSite starts both processes. The core's gateway listens at gateway, and the edge reaches it at advertised.
func StartFileSite(t testing.TB, gateway, advertised string) *FileSite {
	t.Helper()
	const id = "site-1"
	dir, namesrv := t.TempDir(), FreeAddrTB(t)
	s := &FileSite{Dir: filepath.Join(dir, id), input: FreeAddrTB(t)}
	core, edge := filepath.Join(t.TempDir(), "core.yaml"), filepath.Join(t.TempDir(), "edge.yaml")

	mustRun(t, "init", "-c", core, "--address", advertised, "--applications", "127.0.0.1")
	s.Core = LaunchTB(t, "core", core, "gateway.listen="+gateway, "namesrv.listen="+namesrv,
		"broker.listen="+FreeAddrTB(t), "broker.namesrv=["+namesrv+"]",
		"broker.upstreams.files.url=file://"+dir, "broker.routes=[{topics: [files], upstream: files}]")
	s.Core.Ready(succeeds("topic", "create", "files", "-c", core, "-n", namesrv))

	mustRun(t, "join", mustRun(t, "edge", "token", "-c", core, "--id", id), "-c", edge)
	s.Edge = LaunchTB(t, "edge", edge, "sidecar.inputs.http.listen="+s.input, "sidecar.inputs.rocketmq.listen="+FreeAddrTB(t))
	s.Edge.Ready(succeeds("status", "--check", "-c", edge))
	return s
}

// Upload sends a file to the edge, and returns when that has stored it.
func (s *FileSite) Upload(ctx context.Context, name string, content io.Reader, size int64) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+s.input+"/v1/topics/files/files/"+name, content)
	if err != nil {
		return err
	}
	request.ContentLength = size
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusCreated {
		return fmt.Errorf("the edge rejects %s with %s: %s", name, response.Status, text)
	}
	return err
}

// Await returns when a file is in the directory.
func (s *FileSite) Await(ctx context.Context, name string) error {
	for {
		_, err := os.Stat(filepath.Join(s.Dir, name))
		if err == nil || !wake.Sleep(ctx, 10*time.Millisecond) {
			return err
		}
	}
}

// mustRun runs the binary, and returns its standard output.
func mustRun(t testing.TB, args ...string) string {
	t.Helper()
	out, err := output(t.Context(), args)
	fixture.Must(t, err)
	return out
}

// succeeds returns a check for Child.Ready that runs the binary.
func succeeds(args ...string) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := output(ctx, args)
		return err
	}
}

func output(ctx context.Context, args []string) (string, error) {
	var complaint strings.Builder
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Stderr = &complaint
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("sluice %s: %w: %s%s", args[0], err, out, &complaint)
	}
	return strings.TrimSpace(string(out)), nil
}
