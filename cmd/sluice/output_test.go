package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/status"
)

func TestEveryCommandPrintsJSONOrIsExempt(t *testing.T) {
	exempt := map[string]string{
		"sluice run":                 "a server; its log has a format key",
		"sluice bench floor":         "a server",
		"sluice bench null":          "a server",
		"sluice demo keep-directory": "internal to the interactive demo",
		"sluice config default":      "prints a YAML file; config show has the same values",
	}
	eachCommand(newRoot(streams{}), func(cmd *cobra.Command) {
		if cmd.HasSubCommands() || cmd.Parent().Name() == "completion" { // only help, or a shell script
			return
		}
		if has, reason := cmd.Flags().Lookup("json") != nil, exempt[cmd.CommandPath()]; has == (reason != "") {
			t.Errorf("%s: --json: %t, exemption: %q", cmd.CommandPath(), has, reason)
		}
	})
}

func TestEveryCommandHasAHelpSection(t *testing.T) {
	for _, cmd := range newRoot(streams{}).Commands() {
		if cmd.GroupID == "" {
			t.Errorf("%s is in no section", cmd.Name())
		}
	}
}

func TestJSONHasEmptyListsInsteadOfNull(t *testing.T) {
	type inner struct{ List []int }
	var out strings.Builder
	err := printJSONLine(&out, struct {
		inner
		Pointer, Nil *inner
		Table        map[string][]inner
		Omitted      []int `json:",omitzero"`
	}{Pointer: &inner{}, Table: map[string][]inner{"a": nil, "b": {{}}}})
	if want := `{"List":[],"Pointer":{"List":[]},"Nil":null,"Table":{"a":[],"b":[{"List":[]}]}}` + "\n"; err != nil || out.String() != want {
		t.Errorf("%s, %v", &out, err)
	}
}

func TestAReportHasEmptyListsInsteadOfNull(t *testing.T) {
	for _, report := range []*monitor.Report{{}, {Sidecar: &status.Report{}}} {
		var out strings.Builder
		if err := printJSON(&out, report); err != nil || !strings.Contains(out.String(), "\n  \"problems\": [],\n") {
			t.Errorf("got %s, %v; want an empty list of problems", &out, err)
		}
	}
}

func TestOfflineCommandsPrintOnlyJSON(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	store, damaged, dir := realStore(t), realStore(t), t.TempDir()
	flip(t, damaged, 100)
	export := filepath.Join(dir, "export")
	for _, tt := range []struct {
		line string
		code int
		has  string
	}{
		{"version", exitOK, `"platform": "`},
		{"config show", exitOK, `"key": "log.level"`},
		{"config check -c ../../configs/examples/sidecar-to-nats.yaml", exitOK, `"problems": []`},
		{"config check " + export, exitUsage, `"ok": false`},
		{"spool stat --verify " + store, exitOK, `"findings": []`},
		{"spool verify " + damaged, exitFailure, `"damaged_ranges": 1`},
		{"spool repair " + store, exitOK, `"applied": false`},
		{"spool repair --apply " + damaged, exitOK, `"applied": true`},
		{"spool dump --count 1 " + store, exitOK, `"log_offset":0`},
		{"spool export " + store + " " + export, exitOK, `"omitted": []`},
		{"spool import " + export + " " + filepath.Join(dir, "new") + " --segment 1MiB", exitOK, `"partial": false`},
	} {
		r := call(t, nil, append(strings.Fields(tt.line), "--json")...)
		if r.want(t, tt.code, tt.has); !json.Valid([]byte(r.out)) {
			t.Errorf("%s: stdout is not JSON: %s", tt.line, r.out)
		}
	}
}

func FuzzEscaping(f *testing.F) {
	f.Add("é 👩\u200d🔧\x00\x1b[2J\u009b\x9b\u202e\u2066\u2028\x7f\n")
	f.Fuzz(func(t *testing.T, text string) {
		got := printable(text)
		if !utf8.ValidString(got) || strings.ContainsFunc(got, isControl) || printable(got) != got {
			t.Errorf("printable: %+q", got)
		}
		var out strings.Builder
		var decoded string
		if err := printJSONLine(&out, text); err != nil || strings.ContainsFunc(strings.TrimSuffix(out.String(), "\n"), isControl) {
			t.Errorf("JSON: %+q, %v", &out, err)
		}
		if err := json.Unmarshal([]byte(out.String()), &decoded); err != nil || utf8.ValidString(text) && decoded != text {
			t.Errorf("decoded: %+q, %v", decoded, err)
		}
	})
}
