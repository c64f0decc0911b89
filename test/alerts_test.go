package test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/metrics"
	"github.com/sluicemq/sluice/internal/observe/metrics/exposition"
	"github.com/sluicemq/sluice/spool/segment"
)

// notices need no action, so they raise no alert. Every other code must raise exactly one.
var notices = []string{
	// Of a process.
	"backlog-paced", "broker-away", "ca-left-out", "command-unclaimed", "database-encoding", "deduplication-window-short", "downlink-repeats", "file-order-guessed",
	"group-dead-letters", "input-limit-reached", "mqtt-commands-at-risk", "mqtt-downgraded", "mqtt-retained-refused",
	"secret-padded", "small-batches", "standby", "token-unused", "unread-kept", "upload-abandoned", "upstream-at-least-once", "upstream-quota",
	// In the list of edges.
	"budget-low", "config-behind", "never-reported", "rate-limited", "revoked", "rolled-back", "stopped",
}

// losses must raise a critical alert at once.
var losses = []string{
	"backlog-deleted", "dead-letters-damaged", "downlink-gap", "messages-lost", "messages-missed", "no-subscriber",
	"upstream-loss", "new-loss", "commands-deleted",
}

// seriesBeside has the series that a core exports together with a problem that it has found in an edge.
var seriesBeside = map[string]string{
	"quiet":            `sluice_fleet_edge_absent_seconds{edge="e",state="quiet"} 900`,
	"disconnected":     `sluice_fleet_edge_absent_seconds{edge="e",state="disconnected"} 60`,
	"stopped":          `sluice_fleet_edge_absent_seconds{edge="e",state="stopped"} 60`,
	"new-loss":         `sluice_fleet_edge_loss_age_seconds{edge="e"} 5`,
	"commands-deleted": `sluice_problems{code="messages-missed",severity="degraded"} 1`,
}

var (
	fleetCode   = regexp.MustCompile(`(?m)^\t(code\w+) += "([^"]*)"`)
	fleetReason = regexp.MustCompile(`(?m)^\t\{(code\w+), (\w+),`)
)

func scrapeOf(t *testing.T, collect func(metrics.Series)) string {
	var text strings.Builder
	if err := exposition.Write(&text, collect); err != nil {
		t.Fatal(err)
	}
	return text.String()
}

func TestEachProblemOfAProcessRaisesOneAlert(t *testing.T) {
	scrapes := map[string]string{}
	for _, k := range declaredKinds(t) {
		scrapes[k.Code] = scrapeOf(t, health.List{{Kind: k.Kind}}.Collect)
		if k.Severity == health.Stuck { // the same alert would fire for a process that cannot serve in any other way
			scrapes[k.Code] = strings.Replace(scrapes[k.Code], "sluice_ready 0", "", 1)
		}
	}
	scrapes[health.Standby.Code] += "sluice_replica_master 0\n"
	expectAlerts(t, scrapes)
}

func TestEachProblemThatAnEdgeReportsRaisesOneAlertAtItsCore(t *testing.T) {
	scrapes := map[string]string{}
	for _, k := range declaredKinds(t) {
		if k.Code == health.Starting.Code || k.Code == health.Standby.Code {
			continue // the first ends with the edge's next report, and a standby sends none
		}
		table := fleet.Open(fleet.Options{FS: segment.OS(), Path: filepath.Join(t.TempDir(), "edges.json"), Logger: slog.New(slog.DiscardHandler)})
		report := fleet.Report{Edge: k.Code}
		report.SetProblems(health.List{{Kind: k.Kind}})
		if err := table.Report(report, fleet.Peer{}); err != nil {
			t.Fatal(err)
		}
		scrapes[k.Code] = scrapeOf(t, table.Collect)
	}
	expectAlerts(t, scrapes)
}

func TestEachProblemThatACoreFindsInAnEdgeRaisesOneAlert(t *testing.T) {
	source, err := os.ReadFile("../internal/fleet/reasons.go")
	if err != nil {
		t.Fatal(err)
	}
	codes, scrapes := map[string]string{}, map[string]string{}
	for _, match := range fleetCode.FindAllStringSubmatch(string(source), -1) {
		codes[match[1]] = match[2]
	}
	for _, match := range fleetReason.FindAllStringSubmatch(string(source), -1) {
		code := codes[match[1]]
		scrapes[code] = seriesBeside[code] + "\n"
		if level := fleet.Level(strings.ToLower(match[2])); level != fleet.Notice {
			scrapes[code] += fmt.Sprintf("sluice_fleet_problem_edges{code=%q,level=%q} 1\n", code, level)
		}
	}
	if len(scrapes) != len(codes) || len(codes) < 20 {
		t.Fatalf("found the level of %d of %d codes", len(scrapes), len(codes))
	}
	expectAlerts(t, scrapes)
}

// These types are the input of 'promtool test rules'.
type (
	ruleTests struct {
		RuleFiles []string   `json:"rule_files"`
		Tests     []ruleTest `json:"tests"`
	}
	ruleTest struct {
		Interval string        `json:"interval"`
		Series   []inputSeries `json:"input_series"`
		Queries  []queryTest   `json:"promql_expr_test"`
	}
	inputSeries struct {
		Series string `json:"series"`
		Values string `json:"values"`
	}
	queryTest struct {
		Expr    string   `json:"expr"`
		At      string   `json:"eval_time"`
		Samples []sample `json:"exp_samples"`
	}
	sample struct {
		Labels string `json:"labels"`
		Value  int    `json:"value"`
	}
)

// expectAlerts runs the shipped rules on one instance for each code, whose scrape stays the same for 70 minutes.
func expectAlerts(t *testing.T, scrapes map[string]string) {
	lasting := queryTest{Expr: `count by (problem) (ALERTS{alertstate="firing"})`, At: "70m"}
	atOnce := queryTest{Expr: fmt.Sprintf(`count by (problem) (ALERTS{alertstate="firing",severity="critical",problem=~%q})`, strings.Join(losses, "|")), At: "1m"}
	test := ruleTest{Interval: "1m"}
	for code, scrape := range scrapes {
		test.Series = append(test.Series, seriesOf(code, scrape)...)
		one := sample{fmt.Sprintf("{problem=%q}", code), 1}
		if !slices.Contains(notices, code) {
			lasting.Samples = append(lasting.Samples, one)
		}
		if slices.Contains(losses, code) {
			atOnce.Samples = append(atOnce.Samples, one)
		}
	}
	test.Queries = []queryTest{lasting, atOnce}
	rules, err := filepath.Abs("../deploy/monitoring/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	text, _ := json.Marshal(ruleTests{[]string{rules}, []ruleTest{test}}) // strings and numbers cannot fail
	file := filepath.Join(t.TempDir(), "tests.yaml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}

// seriesOf labels the series of a scrape with a code. Unlike the instance, the label problem outlasts the rules' aggregations.
func seriesOf(code, scrape string) (all []inputSeries) {
	for line := range strings.Lines(scrape) {
		series, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if !strings.HasPrefix(series, "sluice_") {
			continue
		}
		name, labels, _ := strings.Cut(strings.TrimSuffix(series, "}"), "{")
		all = append(all, inputSeries{fmt.Sprintf("%s{instance=%[2]q,problem=%[2]q,%s}", name, code, labels), value + "x70"})
	}
	return all
}
