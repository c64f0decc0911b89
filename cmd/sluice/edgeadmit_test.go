package main

import (
	"path/filepath"
	"regexp"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

func TestRefusedJoinWorksOnceItIsAdmitted(t *testing.T) {
	fixture.Slow(t)
	core, first, second := filepath.Join(t.TempDir(), "core.yaml"), filepath.Join(t.TempDir(), "a.yaml"), filepath.Join(t.TempDir(), "b.yaml")
	call(t, nil, "init", "--address", harness.FreeAddr(t), "-c", core).want(t, exitOK)
	startInitializedCore(t, core)
	token := tokenOf(t, core)
	call(t, nil, "join", token, "-c", first, "--id", "a").want(t, exitOK)
	call(t, nil, "join", token, "-c", second, "--id", "a").want(t, exitFailure, "used up", "sluice edge admit", "repeat this command")

	list := call(t, nil, "edge", "list", "-c", core)
	list.want(t, exitOK, "join-refused", "never-reported", "used up")
	fingerprint := regexp.MustCompile(`[0-9a-f]{24}`).FindString(list.out)
	call(t, nil, "edge", "admit", "0123", "-c", core).want(t, exitFailure, "no refused host")
	call(t, nil, "edge", "admit", fingerprint, "--id", "a/b", "-c", core).want(t, exitUsage)
	for range 2 {
		call(t, nil, "edge", "admit", fingerprint, "--id", "b", "-c", core).want(t, exitOK, "as edge b")
	}
	call(t, nil, "edge", "admit", fingerprint, "--id", "c", "-c", core).want(t, exitFailure, "as edge b already")
	call(t, nil, "join", token, "-c", second, "--id", "a").want(t, exitOK, "joined as edge b")
	call(t, nil, "edge", "list", "--state", "refused", "-c", core).want(t, exitOK, "no edges")
}
