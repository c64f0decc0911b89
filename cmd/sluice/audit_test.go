package main

import (
	"encoding/json"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

func TestAuditSaysThatALogIsTruncated(t *testing.T) {
	var out strings.Builder
	fixture.Must(t, renderAudit(&out, []clusteradmin.AuditEntry{{Server: "a"}, {Server: "b", Truncated: true}}))
	if text := out.String(); strings.Count(text, "truncated") != 1 || !strings.Contains(text, "truncated: b has dropped") {
		t.Error(text)
	}
}

func TestAuditListsEachChangeOnce(t *testing.T) {
	fixture.Slow(t)
	core, overlay := filepath.Join(t.TempDir(), "core.yaml"), filepath.Join(t.TempDir(), "overlay.yaml")
	call(t, nil, "init", "--address", harness.FreeAddr(t), "-c", core).want(t, exitOK)
	call(t, nil, "edge", "token", "-c", core).want(t, exitOK, "sluice audit")
	startInitializedCore(t, core)
	run := func(command string, args ...string) string {
		t.Helper()
		r := call(t, nil, slices.Concat(strings.Fields(command), args, []string{"-c", core})...)
		r.want(t, exitOK)
		return r.out
	}
	text := tokenOf(t, core, "--id", "a", "--send", "sales")
	token, err := enroll.ParseToken(text)
	fixture.Must(t, err)
	call(t, nil, "join", text, "-c", filepath.Join(t.TempDir(), "edge.yaml")).want(t, exitOK)
	run("edge update a* --consume prices --rate 1KiB")
	run("edge revoke a --yes")
	run("edge revoke --yes", text)
	call(t, nil, "join", text, "-c", filepath.Join(t.TempDir(), "edge.yaml")).want(t, exitFailure, "revoked")
	run("edge admit --yes", regexp.MustCompile(`[0-9a-f]{24}`).FindString(run("edge list")))
	call(t, nil, "join", text, "-c", filepath.Join(t.TempDir(), "edge.yaml")).want(t, exitFailure, "revoked")
	run("edge forget a --yes")
	fixture.WriteFile(t, overlay, "log: {level: warn}")
	run("edge apply --edges a --yes --json", overlay)
	run("edge rollback --yes --json", regexp.MustCompile(`1-[0-9a-f]{4}`).FindString(run("edge rollouts")))

	var entries []clusteradmin.AuditEntry
	fixture.Must(t, json.Unmarshal([]byte(run("audit --json")), &entries))
	var got string
	for _, e := range entries {
		got += strings.Join([]string{e.Server, e.User, e.Action, e.Object, e.Detail}, ", ") + "\n"
	}
	want := strings.ReplaceAll(`^broker-a, \(configuration\), user taken from the configuration, admin, \+super
broker-a, admin, token created, TOKEN, id a, uses 1, expires \S+, send \[sales\]
broker-a, \(token TOKEN\), edge joined, a, send \[sales\], consume \[commands commands-a\]
broker-a, admin, edges updated, a\*, matches 1, consume \[prices\], rate 1024 B/s
broker-a, admin, edge revoked, a, .*
broker-a, admin, token revoked, TOKEN, .*
broker-a, admin, edge admitted, a, key \w+; keeps send \[sales\], consume \[prices\]
broker-a, admin, edge forgotten, a, .*
broker-a, admin, roll-out started, 1-\w+, edges \[a\]
broker-a, admin, roll-out taken back, 2-\w+, undoes 1-\w+, edges \[a\]
$`, "TOKEN", token.ID())
	if !regexp.MustCompile(want).MatchString(got) {
		t.Errorf("the entries are\n%s", got)
	}
	if out := run("audit --since 1h"); strings.Count(out, "\n") != len(entries)+1 {
		t.Errorf("the table is\n%s", out)
	}
	if out := run("audit --since last --json"); out != "[]\n" {
		t.Errorf("the future has %s", out)
	}
}
