package main

import (
	"context"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/test/harness"
)

func TestAnEdgesResponseHasOnlyPrintableText(t *testing.T) {
	master := func(context.Context, *protocol.Command) (*protocol.Command, error) {
		return fleet.NewResponse(http.StatusOK, []byte(`{"name":"a\u001bc\nforged","text":"a\u202e\nb","k\u0007":""}`)).Command(), nil
	}
	var got map[string]string
	fixture.Must(t, new(remoteEdge).printableFrom(master).Do(t.Context(), fleet.Call{}, nil, &got))
	if want := map[string]string{"name": `a\x1bc\nforged`, "text": "a\\u202e\nb", `k\a`: ""}; !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCommandsForAnEdgeAtTheCore(t *testing.T) {
	fixture.Slow(t)
	core, edge, overlay := filepath.Join(t.TempDir(), "core.yaml"), filepath.Join(t.TempDir(), "edge.yaml"), filepath.Join(t.TempDir(), "o.yaml")
	call(t, nil, "init", "--address", harness.FreeAddr(t), "-c", core).want(t, exitOK)
	startInitializedCore(t, core)
	call(t, nil, "join", tokenOf(t, core), "-c", edge, "--id", "a").want(t, exitOK)
	environ := []string{"SLUICE_SIDECAR_INPUTS_HTTP_LISTEN=127.0.0.1:0", "SLUICE_SIDECAR_INPUTS_ROCKETMQ_LISTEN=", "SLUICE_SIDECAR_STORE_SEGMENT=16MiB"}
	sidecar := nodetest.StartWith(t, nodetest.ProcessOptions{Loader: configs.Loader{File: edge, Environ: environ}})
	atCore := func(line string) result {
		return call(t, nil, append(strings.Fields(line), "-c", core, "--timeout", "1m")...)
	}
	awaitOutput(t, atCore, "edge list", "own file")

	apply := "edge apply " + overlay + " --edges a"
	fixture.WriteFile(t, overlay, "data: /tmp")
	atCore(apply).want(t, exitUsage, "o.yaml:1: data: an overlay can set only")
	for _, text := range fixture.WindowsEncodings("log:\n  level: warn\n") {
		fixture.WriteFile(t, overlay, text)
		atCore(apply+" --dry-run").want(t, exitOK, "log.level: info -> warn")
	}
	atCore("edge rollouts").want(t, exitOK, "no roll-outs")
	atCore(apply).want(t, exitOK, "1 done")
	atCore("edge rollouts 1").want(t, exitOK, "level: warn")
	atCore("edge logs a").want(t, exitOK, "user=admin")

	for _, line := range []string{
		"config show", "config show --json", "gaps", "gaps --stream x", "dlq list", "dlq show 7", "dlq replay --all", "dlq drop 7",
		"status dismiss", "reconcile", "upstream list", "upstream drain core", "upstream profile core lte", "upstream skip core",
	} {
		if remote, local := atCore(line+" --edge a"), call(t, environ, append(strings.Fields(line), "-c", edge)...); remote != local {
			t.Errorf("%s gives %+v at the core, and %+v at the edge", line, remote, local)
		}
	}
	call(t, nil, "dlq", "list", "--tls").want(t, exitUsage, "--tls needs --edge")
	call(t, nil, "status", "--edge", "").want(t, exitUsage)

	own, err := os.ReadFile(edge)
	fixture.Must(t, err)
	fixture.WriteFile(t, edge, string(own)+"\nlog.level: debug\n")
	const hidden = "log.level: a local change has no effect, because overlay 1-"
	call(t, environ, "config", "check", edge).want(t, exitOK, hidden)
	call(t, environ, "reload", "-c", edge).want(t, exitOK, hidden, "in force, except for")
	atCore("status --json --edge a").want(t, exitOK, hidden)
	fixture.WriteFile(t, edge, string(own))
	call(t, environ, "reload", "-c", edge).want(t, exitOK, "in force already")
	atCore("status --edge a --check").want(t, exitOK)

	atCore("edge rollback").want(t, exitOK, "take back 1-", "1 done")
	fixture.WriteFile(t, overlay, "sidecar.upstreams.other.rate: 1KiB")
	atCore(apply+" --dry-run").want(t, exitUsage, "would reject")
	atCore(apply).want(t, exitFailure, `no upstream is named "other"`)
	sidecar.Stop()
	atCore("status --edge a").want(t, exitFailure, "edge a is offline", "last report")
	atCore(apply+" --dry-run").want(t, exitFailure, "no edge has checked the file")
	atCore("status --edge b").want(t, exitFailure, "lists no edge b")
}
