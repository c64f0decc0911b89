//go:build interop

package destinations

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

// python has the pinned clients, which `make destinations` installs.
const python = "python/run"

// A server is a program that keeps its address and its data across restarts.
type server struct {
	*harness.Child
	t       *testing.T
	ready   func() error
	command []string
}

func startServer(t *testing.T, ready func() error, command ...string) *server {
	t.Helper()
	s := &server{t: t, ready: ready, command: command}
	s.Start()
	return s
}

// Start starts the program, and waits until it is ready.
func (s *server) Start() {
	s.t.Helper()
	s.Child = harness.Spawn(s.t, s.command[0], exec.Command(s.command[0], s.command[1:]...))
	await(s.t, s.ready)
}

// await is fixture.Eventually with longer pauses, for checks that make another process work.
func await(t *testing.T, check func() error) {
	t.Helper()
	fixture.Eventually(t, func() error {
		err := check()
		if err != nil {
			time.Sleep(100 * time.Millisecond)
		}
		return err
	})
}

func listens(address string) func() error {
	return func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	}
}

func responds(url string) func() error {
	return func() error {
		_, err := readResponse(web.Get(url))
		return err
	}
}

// run runs a program to its end, and returns its output.
func run(t *testing.T, command ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*harness.Patience)
	defer cancel()
	out, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(command, " "), err, out)
	}
	return string(out)
}

// web keeps no connections, because the servers restart.
var web = &http.Client{Timeout: harness.Patience, Transport: &http.Transport{DisableKeepAlives: true}}

func get(t *testing.T, url string) []byte {
	t.Helper()
	body, err := readResponse(web.Get(url))
	fixture.Must(t, err)
	return body
}

// readResponse returns the body of a response, and an error unless its status is 2xx.
func readResponse(resp *http.Response, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode/100 != 2 {
		return nil, fmt.Errorf("%s: %s: %s", resp.Request.URL, resp.Status, body)
	}
	return body, err
}
