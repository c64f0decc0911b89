package main

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

func TestBenchOutputAndExitCodes(t *testing.T) {
	t.Parallel()
	addr := nodetest.Start(t, nil, t.TempDir(), "roles=broker", "broker.listen=127.0.0.1:0", "broker.namesrv=[]").Addr(node.Broker)
	for _, tt := range []struct {
		args     string
		code     int
		out, err string
	}{
		{"send load --count 10", exitOK, "10 messages in", ""},
		{"send load --count 10 --size 200 --json", exitOK, `{"messages":10,"rejected":0,"bytes":2000,`, ""},
		{"send load --count 2 --size 100KiB", exitFailure, "2 rejected, 4 queues: 0 msg/s", "2 of 2 messages were rejected"},
		{"pull missing", exitFailure, "", "cannot look up topic missing"},
		{"pull load --broker " + harness.FreeAddr(t), exitFailure, "", "cannot connect"},
		{"pull load --broker localhost", exitUsage, "", "--broker"},
		{"pull load --timeout 0", exitUsage, "", "--timeout"},
		{"send load --conns 0", exitUsage, "", "--conns"},
		{"send load --size big", exitUsage, "", "--size"},
		{"send load --size 1MiB --batch 32", exitUsage, "", "--batch"},
		{"send a/b", exitUsage, "", "TOPIC"},
	} {
		words := strings.Fields(tt.args)
		got := call(t, nil, append([]string{"bench", words[0], "--broker", addr, "--timeout", "1m"}, words[1:]...)...)
		if got.code != tt.code || !strings.Contains(got.out, tt.out) || !strings.Contains(got.err, tt.err) || tt.out == "" && got.out != "" {
			t.Errorf("%s: %+v", tt.args, got)
		}
	}
}

func TestBenchServersServeUntilInterrupted(t *testing.T) {
	t.Parallel()
	for _, server := range [][]string{{"null"}, {"floor", "--dir", t.TempDir(), "--segment", "2MiB"}} {
		ctx, cancel := context.WithCancel(t.Context())
		out, done := new(fixture.Log), make(chan int, 1)
		go func() {
			done <- execute(ctx, append([]string{"bench", server[0], "--listen", "127.0.0.1:0"}, server[1:]...), streams{out: out, err: out})
		}()
		out.Wait(t, "listening on ")
		if got := call(t, nil, "bench", "send", "load", "--count", "1000", "--timeout", "1m", "--broker", strings.Fields(out.String())[2]); got.code != exitOK {
			t.Errorf("%s: %+v", server[0], got)
		}
		cancel()
		if code := <-done; code != exitOK {
			t.Errorf("%s: exit %d: %s", server[0], code, out)
		}
	}
}

func TestBenchFloorExplainsMistakes(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		flag, value string
		code        int
	}{
		{"--flush", "always", exitUsage},
		{"--segment", "big", exitUsage},
		{"--segment", "100", exitUsage},
		{"--listen", "19701", exitUsage},
		{"--dir", filepath.Join(t.TempDir(), "missing"), exitFailure},
	} {
		got := call(t, nil, "bench", "floor", "--listen", "127.0.0.1:0", tt.flag, tt.value)
		if got.code != tt.code || got.out != "" || !strings.Contains(got.err, tt.flag) {
			t.Errorf("%s %s: %+v", tt.flag, tt.value, got)
		}
	}
}
