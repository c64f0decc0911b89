package main

import (
	"net/http"
	"testing"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/internal/node"
	"github.com/sluicemq/sluice/test/harness"
)

func TestLocateTheLocalServer(t *testing.T) {
	s, down := startSidecar(t), harness.FreeAddr(t)
	up := listenAndClose(t, nil)
	wildcard := serveControlIn(t, map[string]func(*http.Request) (any, error){
		node.ListenersRoute: respondWith(map[node.ListenerName]string{node.Namesrv: "[::]:7", node.SidecarRocketMQ: "10.0.0.1:8"}),
	})
	for name, tt := range map[string]struct{ nameServer, sidecar, data, want string }{
		"name server first":         {up, s.addr, s.data, up},
		"process before defaults":   {down, up, s.data, s.addr},
		"wildcard address":          {down, up, wildcard, "127.0.0.1:7"},
		"process cannot be asked":   {down, up, serveControlIn(t, nil), up},
		"named process is not here": {down, up, t.TempDir(), down},
	} {
		t.Setenv("SLUICE_DATA", tt.data)
		if got, err := (locator{tt.nameServer, tt.sidecar, addProcessFlags(new(cobra.Command))}).find(t.Context()); got != tt.want || err != nil {
			t.Errorf("%s: %s, %v; want %s", name, got, err, tt.want)
		}
	}

	t.Setenv("SLUICE_DATA", s.data)
	environ := []string{"NAMESRV_ADDR=" + down}
	call(t, environ, "send", "t", "x").want(t, exitFailure, down)
	call(t, nil, "send", "t", "x", "-n", down).want(t, exitFailure, down)
	call(t, environ, "send", "t", "x", "--data", s.data, "--timeout", "1m").want(t, exitOK, "SEND_OK")
	call(t, environ, "send", "t", "x", "--data", t.TempDir()).want(t, exitFailure, "no running process")
}
