package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"
)

// An Edge is a sidecar process; its upstream is a server in another process.
type Edge struct {
	RocketMQ, HTTP string // addresses of its doors
	Config         string // file
	Child          *Child // the last life
	t              *testing.T
}

// NewEdge prepares a sidecar with its data in dir, which forwards every topic to
// the broker behind a name server. sidecar has further settings of that role, as
// "flush: async, max_message: 1MiB", upstream those of the upstream.
func NewEdge(t *testing.T, dir, namesrv, sidecar, upstream string) *Edge {
	t.Helper()
	return NewEdgeTo(t, dir, sidecar, fmt.Sprintf(`kind: rocketmq, namesrv: ["%s"], %s`, namesrv, upstream))
}

// NewEdgeTo is NewEdge for an upstream of any kind, which has all its settings in upstream.
func NewEdgeTo(t *testing.T, dir, sidecar, upstream string) *Edge {
	t.Helper()
	e := &Edge{t: t, RocketMQ: FreeAddr(t), HTTP: FreeAddr(t)}
	e.Config = WriteConfig(t, "sidecar", `
roles: [sidecar]
data: %s
sidecar: {
  inputs: {rocketmq: {listen: "%s"}, http: {listen: "%s"}},
  upstreams: {up: {%s}},
  routes: [{topics: ["*"], upstream: up}],
  %s}
`, dir, e.RocketMQ, e.HTTP, upstream, sidecar)
	return e
}

// Start launches the sidecar and waits until it takes messages.
func (e *Edge) Start() time.Duration {
	e.t.Helper()
	e.Child = Launch(e.t, "sidecar", e.Config)
	return e.Child.Ready(func(ctx context.Context) error {
		_, err := e.Get(ctx, "/readyz")
		return err
	})
}

// Get returns what the HTTP door answers to a path; a status other than OK is an
// error.
func (e *Edge) Get(ctx context.Context, path string) (text []byte, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+e.HTTP+path, http.NoBody)
	if err != nil {
		return nil, err
	}
	resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if text, err = io.ReadAll(resp.Body); err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", path, resp.Status)
	}
	return text, err
}

// Backlog is how many messages wait to be forwarded. Of those that are in no queue yet it
// counts the bytes.
func (e *Edge) Backlog() int64 {
	e.t.Helper()
	var report struct{ Backlog, Unsorted int64 }
	e.Child.Ready(func(ctx context.Context) error {
		text, err := e.Get(ctx, "/v1/status")
		if err != nil {
			return err
		}
		return json.Unmarshal(text, &report)
	})
	return report.Backlog + report.Unsorted
}

// Drained waits until everything is forwarded.
func (e *Edge) Drained() {
	e.t.Helper()
	e.Child.Ready(func(context.Context) error {
		if left := e.Backlog(); left > 0 {
			return fmt.Errorf("%d messages, or bytes of them, wait to be forwarded", left)
		}
		return nil
	})
}
