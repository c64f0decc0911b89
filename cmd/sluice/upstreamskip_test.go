package main

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestSkipCommandOfADrainCanBePasted(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	for wait, status := range map[string]int{
		"upstream drain web":                     http.StatusBadRequest,
		"upstream drain web --timeout 100ms":     http.StatusGatewayTimeout,
		"status --until-drained --interval 50ms": http.StatusBadRequest,
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "not this one", status) }))
		t.Cleanup(server.Close)
		dir := t.TempDir()
		r := startAll(t, dir, "--set", "sidecar.default_queues=1", "--set", "sidecar.upstreams.web={kind: http, url: '"+server.URL+"/in'}",
			"--set", "sidecar.routes=[{topics: [demo], upstream: web}]")
		run := func(line string) result {
			return call(t, nil, append(strings.Fields(line), "--data", filepath.Join(dir, "data"))...)
		}
		post(t, "http://"+r.http_+"/v1/topics/demo/messages", "x")
		awaitOutput(t, run, "upstream list --json", `"waiting"`)
		failed := run(wait)
		failed.want(t, exitFailure, "topic demo, queue 0, offset 0", "not this one")

		_, command, _ := strings.Cut(failed.err, "with: sluice ")
		call(t, nil, strings.Fields(command)...).want(t, exitOK, "offset 0 is now a dead letter of web", "sluice dlq list --data ")
		call(t, nil, strings.Fields(command)...).want(t, exitFailure, "nothing was skipped")
		run("dlq list").want(t, exitOK, "skipped by an operator")
	}
}
