package main

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

// filesIn returns the content of each file below a directory.
func filesIn(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		text, err := os.ReadFile(path)
		files[path] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// failsWithoutChange runs a command that must fail, and must leave a directory as it was.
func failsWithoutChange(t *testing.T, dir string, code int, cause string, args ...string) {
	t.Helper()
	before := filesIn(t, dir)
	call(t, nil, args...).want(t, code, cause)
	if !maps.Equal(before, filesIn(t, dir)) {
		t.Errorf("%.30q has changed files", args)
	}
}

func tokenOf(t *testing.T, core string, flags ...string) string {
	r := call(t, nil, append([]string{"edge", "token", "-c", core}, flags...)...)
	r.want(t, exitOK)
	return strings.TrimSpace(r.out)
}

func TestInitOverwritesNothingAndChecksItsInput(t *testing.T) {
	dir := filepath.Join(t.TempDir(), `a "b": ${c} #d`)
	file := filepath.Join(dir, "core.yaml")
	call(t, nil, "init", "--address", "core.example.com:9443", "--applications", "localhost", "-c", file).want(t, exitOK, "edge token")
	call(t, nil, "config", "check", file).want(t, exitOK)
	for path := range filesIn(t, dir) {
		if filepath.Base(path) == "data-id" { // no secret
			continue
		}
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", path, info.Mode(), err)
		}
	}
	failsWithoutChange(t, dir, exitFailure, "exists already", "init", "--address", "other:1", "--applications", "localhost", "-c", file)
	failsWithoutChange(t, dir, exitFailure, "authority.pem exists already", "init", "--address", "other:1", "--applications", "localhost", "-c", file+"2")

	empty := t.TempDir()
	for _, flags := range [][]string{
		{}, {"--address", "core"}, {"--address", ":9443"}, {"--address", "0.0.0.0:9443"}, {"--address", "wss://core:9443"}, {"--address", "core:99999"},
		{"--address", "a:1,a:1"}, {"--address", "a:1", "--members", "a=h1,a=h2,c=h3"},
	} {
		failsWithoutChange(t, empty, exitUsage, "", append([]string{"init", "-c", filepath.Join(empty, "core.yaml")}, flags...)...)
	}
	for _, flags := range [][]string{{"--uses", "0"}, {"--expires", "0s"}, {"--id", ""}, {"--id", "a/b"}, {"--send", "a*b"}, {"--send", ""}, {"--consume", "{id}"}} {
		call(t, nil, append([]string{"edge", "token", "-c", file}, flags...)...).want(t, exitUsage)
	}
	failsWithoutChange(t, dir, exitFailure, "no former authority", "authority", "retire", "-c", file)
}

// startInitializedCore runs a file of 'sluice init' until the test ends.
func startInitializedCore(t *testing.T, core string) {
	namesrv := harness.FreeAddr(t)
	n := nodetest.StartWith(t, nodetest.ProcessOptions{Loader: configs.Loader{File: core, Set: []string{
		"namesrv.listen=" + namesrv, "broker.namesrv=" + namesrv, "broker.listen=" + harness.FreeAddr(t), "broker.store.segment=16MiB", "broker.store.index=false",
	}}})
	if err := harness.Eventually(func(context.Context) error {
		if problems := n.Broker().Problems(); len(problems) > 0 {
			return fmt.Errorf("the broker has not registered: %v", problems)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
}

func TestJoinOverwritesNothingAndCanBeRepeated(t *testing.T) {
	fixture.Slow(t)
	core, dir := filepath.Join(t.TempDir(), "core.yaml"), t.TempDir()
	file := filepath.Join(dir, "edge.yaml")
	call(t, nil, "init", "--address", harness.FreeAddr(t), "-c", core).want(t, exitOK)
	token := tokenOf(t, core)
	call(t, nil, "join", token, "-c", file).want(t, exitFailure, "refused")
	failsWithoutChange(t, dir, exitUsage, "incomplete", "join", token[:100], "-c", file)

	startInitializedCore(t, core)
	fixture.WriteFile(t, file, "roles: [sidecar]\n")
	failsWithoutChange(t, dir, exitFailure, "exists already", "join", token, "-c", file)
	for range 2 { // the second time, only the file is missing
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		call(t, nil, "join", token, "-c", file, "--id", "a").want(t, exitOK, "joined as edge a")
	}
	call(t, nil, "config", "check", file).want(t, exitOK)
	for path, text := range filesIn(t, dir) {
		if _, secret, _ := strings.Cut(token, "."); strings.Contains(text, secret) {
			t.Errorf("%s has the token", path)
		}
	}
	failsWithoutChange(t, dir, exitFailure, "has joined as edge a already", "join", tokenOf(t, core), "-c", file)
	failsWithoutChange(t, dir, exitFailure, "has joined as edge a already", "join", tokenOf(t, core), "-c", file+"2")

	other := []string{"-c", filepath.Join(t.TempDir(), "edge.yaml")}
	call(t, nil, append(other, "join", token)...).want(t, exitFailure, "used up")
	ended := tokenOf(t, core, "--uses", "9")
	call(t, nil, append(other, "join", ended, "--id", "a")...).want(t, exitFailure, "id a is taken")
	call(t, nil, "edge", "revoke", ended, "-c", core).want(t, exitOK, "revoked the token")
	call(t, nil, append(other, "join", ended, "--id", "b")...).want(t, exitFailure, "token has been revoked")
	call(t, nil, "edge", "revoke", "b", "-c", core).want(t, exitFailure, "has not joined")
	call(t, nil, "edge", "revoke", "unknown", "--force", "-c", core).want(t, exitOK, "revoked edge unknown")

	call(t, nil, "authority", "rotate", "-c", core).want(t, exitOK)
	call(t, nil, "authority", "retire", "-c", core).want(t, exitFailure, "former authority: 1 (a)")
	call(t, nil, "edge", "revoke", "a", "-c", core).want(t, exitOK, "is stored at")
	call(t, nil, "authority", "retire", "-c", core).want(t, exitOK, "retired")
}

func TestTokenAloneConfiguresAnUpstream(t *testing.T) {
	core := filepath.Join(t.TempDir(), "core.yaml")
	call(t, nil, "init", "--address", "a.example.com:9443,[2001:db8::1]:443", "--applications", "localhost", "-c", core).want(t, exitOK)
	token := tokenOf(t, core, "--id", "a")
	environ := []string{"SLUICE_SIDECAR_UPSTREAMS_CORE_TOKEN=" + token}
	for _, file := range []string{"", "../../deploy/image/sluice.yaml"} {
		c, err := configs.Loader{File: file, Environ: environ}.Load()
		if err != nil || c.Sidecar.Upstreams["core"].URL != "sluice://a.example.com:9443,sluice://[2001:db8::1]:443" {
			t.Errorf("with the file %q: %v", file, err)
		}
	}
	if r := call(t, environ, "config", "show"); r.code != exitOK || strings.Contains(r.out, token[20:60]) {
		t.Errorf("config show: %+v", r)
	}
	const upstream = "sidecar.upstreams.core."
	for setting, cause := range map[string]string{
		"sidecar.edge_id=b": "is for edge a", upstream + "namesrv=other:9876": "remove namesrv", upstream + "url=wss://other": "remove url",
		upstream + "tls.ca=ca.pem": "no effect", upstream + "token=secret": "not a token",
	} {
		call(t, environ, "config", "show", "--set", setting).want(t, exitUsage, cause)
	}
}
