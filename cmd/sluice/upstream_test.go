package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestUpstreamCommands(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	r := startAll(t, dir, "--set", "sidecar.default_queues=1",
		"--set", "sidecar.upstreams.core.profiles=[{name: drip, rate: 1, daily_budget: 1GiB}]")
	says := func(line string, code int, want string) {
		t.Helper()
		got := call(t, nil, append(strings.Fields(line), "--data", filepath.Join(dir, "data"))...)
		if text := strings.Join(strings.Fields(got.out+got.err), " "); got.code != code || !strings.Contains(text, want) {
			t.Fatalf("%s: exit %d, %q; want %d, %q", line, got.code, text, code, want)
		}
	}
	send := func() { post(t, "http://"+r.http_+"/v1/topics/demo/messages", strings.Repeat("x", 1000)) }
	send()
	says("upstream drain core --timeout 1m", exitOK, "core is drained")
	says("upstream transfer core next", exitOK, "next takes over from core (backlog now: 0 messages) core keeps forwarding")
	says("upstream transfer core core", exitUsage, "to itself")
	says("upstream transfer core bad!", exitUsage, "letters, digits")
	says("upstream profile core lte", exitUsage, `no profile "lte"`)
	says("upstream profile core drip", exitOK, "now uses profile drip")
	says("upstream list", exitOK, "default [drip]")
	for range 3 {
		send()
	}
	says("upstream drain core --timeout 100ms", exitFailure, "not drained yet")
	says("upstream profile core default", exitOK, "now uses profile default")
	says("upstream drain core --timeout 1m", exitOK, "core is drained")
	says("upstream list", exitOK, "next takes over from core")
	says("upstream discard next", exitUsage, "--yes")
	says("upstream discard next --yes", exitOK, "discarded 0 messages")
	says("upstream discard next --yes", exitUsage, "no upstream") // the transfer is cancelled
	says("upstream replay core", exitUsage, "--since")
	says("upstream replay core --since 1h --topic other", exitUsage, "no route")
	says("upstream replay core --since 1h --topic de*", exitOK, "4 messages will be sent to core again")
	says("upstream drain core --timeout 1m", exitOK, "core is drained")
	says("upstream dismiss core", exitOK, "possible loss of 0 messages")
	says("status dismiss", exitOK, "no loss is reported")
	says("status dismiss core", exitUsage, `no loss has the subject "core"`)
	says("upstream profile core drip", exitOK, "now uses profile drip")
	for range 3 {
		send()
	}
	says("upstream discard core --yes", exitOK, "discarded")
	says("gaps", exitOK, "discarded")
	says("upstream discard nobody --yes", exitUsage, "no upstream")
}
