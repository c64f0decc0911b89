package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

func packagedText(t *testing.T) string {
	text, err := os.ReadFile("../../systemd/sluice.yaml")
	fixture.Must(t, err)
	return string(text)
}

func TestJoinChangesOnlyThePackagesExampleAddress(t *testing.T) {
	fixture.Slow(t)
	core, address, dir := filepath.Join(t.TempDir(), "core.yaml"), harness.FreeAddr(t), t.TempDir()
	call(t, nil, "init", "--address", address, "-c", core).want(t, exitOK)
	token, file := tokenOf(t, core, "--uses", "2"), filepath.Join(dir, "sluice.yaml")
	text := strings.Replace(packagedText(t), "/var/lib/sluice", t.TempDir(), 1) + "log: {level: debug} # an edit\n"
	fixture.WriteFile(t, file, text)
	failsWithoutChange(t, dir, exitFailure, "refused", "join", token, "-c", file)
	failsWithoutChange(t, dir, exitUsage, "only argument", "join", token, "plant-7", "-c", file)
	startInitializedCore(t, core)
	for old, edit := range map[string]string{"127.0.0.1:9876": "10.0.0.1:9876", "# user": "user"} {
		fixture.WriteFile(t, file, strings.Replace(text, old, edit, 1))
		failsWithoutChange(t, dir, exitFailure, "exists already", "join", token, "-c", file)
	}
	for range 2 { // the second time, only the change of the file is missing
		fixture.WriteFile(t, file, text)
		if err := os.Chmod(file, 0o640); err != nil {
			t.Fatal(err)
		}
		call(t, nil, "join", token[:20], token[20:], "-c", file).want(t, exitOK, "wrote the core's address")
		want := strings.Replace(text, "namesrv: [127.0.0.1:9876]", `url: "sluice://`+address+`"`, 1)
		want = strings.Replace(want, "  upstreams:", "  remote: manage # what the core may do: off, read or manage\n"+
			"  commands: true # fetch the core's commands into the local topic commands\n  upstreams:", 1)
		info, err := os.Stat(file)
		fixture.Must(t, err)
		if have, mode := filesIn(t, dir)[file], info.Mode(); have != want || mode != 0o640 {
			t.Errorf("the file has the mode %v and the text\n%s", mode, have)
		}
	}

	fixture.WriteFile(t, file, "roles: [sidecar]\ndata: "+t.TempDir()+"\nsidecar: {upstreams: {hq: {kind: rocketmq, token: '${file:/nonexistent}'}}, routes: [{topics: [a], upstream: hq}]}")
	failsWithoutChange(t, dir, exitOK, "joined as", "join", token, "-c", file)
}

func TestInitReplacesOnlyAnUntouchedPackagedFile(t *testing.T) {
	dir := t.TempDir()
	args := []string{"init", "--address", "127.0.0.1:9443", "-c", filepath.Join(dir, "sluice.yaml")}
	fixture.WriteFile(t, args[4], packagedText(t)+"# an edit\n")
	failsWithoutChange(t, dir, exitFailure, "exists already", args...)
	fixture.WriteFile(t, args[4], packagedText(t))
	fixture.WriteFile(t, filepath.Join(dir, "sidecar"), "")
	failsWithoutChange(t, dir, exitFailure, "exists already", append(args, "--data", dir)...)
	call(t, nil, args...).want(t, exitOK) // fails if packagedSum is out of date
	tokenOf(t, args[4])
}
