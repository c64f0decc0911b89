package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// result is what a command line comes to.
type result struct {
	code     int
	out, err string
}

func call(t *testing.T, environ []string, args ...string) result {
	t.Helper()
	if slices.Contains(args, "-n") {
		args = append(slices.Clip(args), "--timeout", "1m") // a busy host can exceed the default of 3 s
	}
	var out, err bytes.Buffer
	code := execute(t.Context(), args, streams{strings.NewReader(""), &out, &err, environ})
	return result{code, out.String(), err.String()}
}

func TestExitCodesAndOneLineErrors(t *testing.T) {
	file := filepath.Join(t.TempDir(), "bad.yaml")
	if err := os.WriteFile(file, []byte("dta: x\nrols: y\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		args []string
		code int
		err  string // part of the one line on stderr
	}{
		{[]string{}, exitOK, ""},
		{[]string{"--help"}, exitOK, ""},
		{[]string{"version"}, exitOK, ""},
		{[]string{"--version"}, exitOK, ""},
		{[]string{"completion", "tcsh"}, exitUsage, "unknown command"},
		{[]string{"config", "check", "-c", file}, exitUsage, "2 problems"},
		{[]string{"config", "show"}, exitOK, ""},
		{[]string{"versoin"}, exitUsage, `did you mean "version"`},
		{[]string{"config", "chek"}, exitUsage, `unknown command "chek" for "sluice config"`},
		{[]string{"config", "check"}, exitUsage, "accepts 1 arg(s), received 0; usage: sluice config check FILE"},
		{[]string{"version", "--loud"}, exitUsage, "unknown flag"},
		{[]string{"config", "check", file}, exitUsage, "2 problems"},
		{[]string{"config", "check", file + ".none"}, exitUsage, "no such file"},
		{[]string{"config", "show", "-c", file}, exitUsage, "unknown key"},
		{[]string{"config", "show", "--set", "data"}, exitUsage, "is not key=value"},
	}
	for _, tt := range tests {
		t.Run(strings.Join(tt.args, " "), func(t *testing.T) {
			r := call(t, nil, tt.args...)
			if r.code != tt.code || !strings.Contains(r.err, tt.err) {
				t.Errorf("exit %d, %q; want %d, %q", r.code, r.err, tt.code, tt.err)
			}
			if lines := strings.Count(r.err, "\n"); tt.err != "" && lines != 1 || tt.err == "" && lines != 0 {
				t.Errorf("%d lines on stderr: %q", lines, r.err)
			}
		})
	}
}

func TestConfigCheckListsEveryProblem(t *testing.T) {
	file := filepath.Join(t.TempDir(), "bad.yaml")
	if err := os.WriteFile(file, []byte("dta: x\nrols: y\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := call(t, nil, "config", "check", file)
	want := file + ":1: dta: unknown key; did you mean data?\n" + file + ":2: rols: unknown key; did you mean roles?\n"
	if r.out != want {
		t.Errorf("got\n%swant\n%s", r.out, want)
	}
}

func TestConfigCheckFailsForAListenerThatWouldRefuseOtherHosts(t *testing.T) {
	file := filepath.Join(t.TempDir(), "edge.yaml")
	fixture.WriteFile(t, file, "sidecar.inputs.mqtt.listen: 0.0.0.0:1883\n")
	call(t, nil, "config", "check", file).want(t, exitUsage, file+":1: sidecar.inputs.mqtt.listen", "sidecar.inputs.mqtt.anonymous: true")
	call(t, nil, "config", "check", file, "--json").want(t, exitUsage, `"ok": false`)
	call(t, []string{"SLUICE_SIDECAR_INPUTS_MQTT_ANONYMOUS=true"}, "config", "check", file).want(t, exitOK, "(roles")
}

func TestConfigShowReadsEnvironmentAndFileVariable(t *testing.T) {
	file := filepath.Join(t.TempDir(), "sluice.yaml")
	if err := os.WriteFile(file, []byte("data: /from-file\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := call(t, []string{"SLUICE_CONFIG=" + file, "SLUICE_LOG_LEVEL=debug"}, "config", "show", "--set", "broker.name=x")
	text := strings.Join(strings.Fields(r.out), " ")
	for _, want := range []string{"data: /from-file # " + file + ":1", "log.level: debug # env SLUICE_LOG_LEVEL", "broker.name: x # --set"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s%s", want, r.out, r.err)
		}
	}
}

// TestEveryCommandIsDocumented walks the tree and demands help with an example.
func TestEveryCommandIsDocumented(t *testing.T) {
	eachCommand(newRoot(streams{}), func(cmd *cobra.Command) {
		if cmd.Short == "" || cmd.Example == "" {
			t.Errorf("%s lacks help or an example", cmd.CommandPath())
		}
		if cmd.RunE == nil {
			t.Errorf("%s does not run", cmd.CommandPath())
		}
	})
}

func TestConfigCheckReportsObstaclesOnThisHost(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	r := startAll(t, dir)
	check := func(flags ...string) result {
		return call(t, nil, append([]string{"config", "check", r.file, "--set", "data=" + filepath.Join(dir, "data")}, flags...)...)
	}
	check("--strict").want(t, exitOK, ": ok (roles") // the ports are those of the running process
	check("--set", "data="+t.TempDir()).want(t, exitOK, "warning: ", "namesrv.listen: cannot listen", "would not work on this host")
	missing := []string{"--set", "access.admin={user: a, password_file: a.secret}", "--set", "sidecar.upstreams.core.tls={enabled: true, ca: ca.pem}"}
	check(missing...).want(t, exitOK, "a.secret", "ca.pem", ": valid (roles")
	check(append(missing, "--strict", "--json")...).want(t, exitUsage, `"ok": false`, `"key": "access.admin.password_file"`)
	reference := []string{"--set", "access.admin={user: a, password: '${file:a.secret}'}"}
	check(reference...).want(t, exitOK, "a.secret", "not checked")
	check(append(reference, "--strict")...).want(t, exitUsage, "a.secret")
}

func TestStrictCheckFailsForMistakesButNotForOtherNotes(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "core.yaml")
	fixture.WriteFile(t, file, "roles: [namesrv]\nnamesrv.listen: 127.0.0.1:0\ndata: "+t.TempDir())
	call(t, []string{"SLUICE_VERSION=1.2"}, "config", "check", "--strict", file).want(t, exitOK, "SLUICE_VERSION", ": ok (roles")
	unused := []string{"config", "check", file, "--set", "sidecar.inputs.mqtt.listen=127.0.0.1:0"}
	call(t, nil, unused...).want(t, exitOK, "warning: --set: sidecar: has no effect", ": valid (roles")
	call(t, nil, append(unused, "--strict", "--json")...).want(t, exitUsage, `"ok": false`, `"key": "sidecar"`)
}
