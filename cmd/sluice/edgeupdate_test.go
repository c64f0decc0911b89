package main

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

func TestEdgeUpdateChangesOnlyWhatItNames(t *testing.T) {
	fixture.Slow(t)
	core := filepath.Join(t.TempDir(), "core.yaml")
	call(t, nil, "init", "--address", harness.FreeAddr(t), "-c", core).want(t, exitOK)
	startInitializedCore(t, core)
	for _, id := range []string{"shop-1", "shop-2", "office"} {
		call(t, nil, "join", tokenOf(t, core, "--id", id), "-c", filepath.Join(t.TempDir(), "edge.yaml")).want(t, exitOK)
	}
	edge := func(code int, text string, args ...string) {
		t.Helper()
		call(t, nil, slices.Concat([]string{"edge"}, args, []string{"-c", core})...).want(t, code, text)
	}
	edge(exitOK, "sluice edge update shop-1 --send '*,!sales'", "token", "--consume", "sales")
	edge(exitOK, "logs-shop-2", "update", "shop-1", "--edge", "shop-2", "--send", "sales", "--send", "logs-{edge}", "--rate", "64KiB")
	edge(exitOK, "a,b", "update", "--edge", "*-2", "--consume", "a", "--consume", "b")
	edge(exitOK, "unlimited", "update", "shop-2", "--consume", "", "--rate", "0")
	edge(exitFailure, `matches "plant-*"`, "update", "plant-*", "--rate", "1MB")
	for _, command := range []string{"status", "logs", "list", "forget", "revoke"} {
		edge(exitFailure, "nosuch", command, "nosuch")
		edge(exitFailure, "nosuch", command, "--edge", "nosuch")
	}
	call(t, nil, "dlq", "list", "-c", core).want(t, exitFailure, "name an edge with --edge ID")
	edge(exitUsage, "received 2", "status", "shop-1", "--edge", "shop-2")
	edge(exitUsage, "--id is empty", "token", "--edge", "")
	edge(exitUsage, "", "update", "office")
	edge(exitUsage, "not a size", "update", "office", "--rate", "-1")
	edge(exitUsage, "no topic", "update", "office", "--send", "a*b")
	want := regexp.MustCompile(`\noffice +\* +commands,commands-office +unlimited\n` +
		`shop-1 +sales,logs-shop-1 +commands,commands-shop-1 +64KiB/s\nshop-2 +sales,logs-shop-2 +- +unlimited\n$`)
	if out := call(t, nil, "edge", "list", "--rights", "-c", core).out; !want.MatchString(out) {
		t.Errorf("the list is\n%s", out)
	}
}

func TestReplacedHostKeepsTheRightsOfItsID(t *testing.T) {
	fixture.Slow(t)
	core := filepath.Join(t.TempDir(), "core.yaml")
	call(t, nil, "init", "--address", harness.FreeAddr(t), "-c", core).want(t, exitOK)
	startInitializedCore(t, core)
	join := func(token, edge string) result {
		return call(t, nil, "join", token, "--id", edge, "-c", filepath.Join(t.TempDir(), "edge.yaml"))
	}
	wantRights := func(pattern string) {
		t.Helper()
		if out := call(t, nil, "edge", "list", "--rights", "-c", core).out; !regexp.MustCompile(pattern).MatchString(out) {
			t.Errorf("the list is\n%s", out)
		}
	}
	join(tokenOf(t, core, "--id", "a", "--send", "sales", "--consume", "prices"), "a").want(t, exitOK)
	join(tokenOf(t, core, "--id", "a"), "a").want(t, exitOK)
	wantRights(`a +sales +prices `)

	widening := call(t, nil, "edge", "token", "--id", "a", "--send", "*", "-c", core)
	widening.want(t, exitOK, "from --send 'sales' to --send '*'")
	join(widening.out, "a").want(t, exitOK)
	wantRights(`a +\* +prices `)

	join(tokenOf(t, core, "--uses", "9", "--send", "logs"), "a").want(t, exitFailure, "is taken")
	fingerprint := regexp.MustCompile(`[0-9a-f]{24}`).FindString(call(t, nil, "edge", "list", "-c", core).out)
	call(t, nil, "edge", "admit", fingerprint, "--id", "a", "--yes", "-c", core).want(t, exitOK, "from --send '*' to --send 'logs'")
	wantRights(`a +logs +prices `)
}

func TestCoreWithRoutesNamesAnUnknownDeadLetter(t *testing.T) {
	fixture.Slow(t)
	core := filepath.Join(t.TempDir(), "core.yaml")
	fixture.WriteFile(t, core, fmt.Sprintf(`{roles: [namesrv, broker], data: %q, broker: {upstreams: {disk: {url: "file://%s"}}, routes: [{topics: [files], upstream: disk}]}}`,
		t.TempDir(), t.TempDir()))
	startInitializedCore(t, core)
	call(t, nil, "dlq", "show", "77", "-c", core).want(t, exitFailure, "no such dead letter")
}
