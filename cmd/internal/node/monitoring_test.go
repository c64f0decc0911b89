//go:build system

package node_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

const monitoringDir = "../../../deploy/monitoring/"

func promtool(t *testing.T, stdin string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "promtool", args...)
	cmd.Stdin = strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool %v: %v\n%s", args, err, out)
	}
}

// A query is a PromQL expression, and a text that may refer to the labels of its result.
type query struct{ expr, text string }

func alertQueries(t *testing.T) (queries []query) {
	var file struct {
		Groups []struct {
			Rules []struct {
				Expr        string
				Annotations struct{ Summary string }
			}
		}
	}
	text, err := os.ReadFile(monitoringDir + "alerts.yaml")
	must(t, err)
	must(t, yaml.Unmarshal(text, &file))
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			queries = append(queries, query{rule.Expr, rule.Annotations.Summary})
		}
	}
	return queries
}

func dashboardQueries(t *testing.T) (queries []query) {
	var file struct {
		Panels []struct {
			Targets []struct{ Expr, LegendFormat string }
		}
	}
	text, err := os.ReadFile(monitoringDir + "dashboard.json")
	must(t, err)
	must(t, json.Unmarshal(text, &file))
	for _, panel := range file.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, query{strings.ReplaceAll(target.Expr, "$__rate_interval", "1m"), target.LegendFormat})
		}
	}
	return queries
}

func TestPromtoolAcceptsRulesAndDashboard(t *testing.T) {
	promtool(t, "", "check", "rules", "--lint-fatal", monitoringDir+"alerts.yaml")
	promtool(t, "", "test", "rules", monitoringDir+"alerts_test.yaml")
	rules := "groups:\n- name: dashboard\n  rules:\n"
	for i, q := range dashboardQueries(t) {
		rules += fmt.Sprintf("  - {record: panel%d, expr: %q}\n", i, q.expr)
	}
	file := filepath.Join(t.TempDir(), "dashboard.yaml")
	fixture.WriteFile(t, file, rules)
	promtool(t, "", "check", "rules", file)
}

// scrapeFleet returns the metrics of an edge with a backlog and a dead letter, and of its core after it has
// stopped and after it has gone quiet.
func scrapeFleet(t *testing.T) (scrapes []string) {
	fixture.Bubble(t, func(t *testing.T) {
		network, dir := memnet.New(), t.TempDir()
		nodetest.Start(t, network, dir, "roles=namesrv,broker").Stop()
		const stopped = `{"rollouts": [{"version": "1-abcd", "edges": ["*"], "stop": {"edge": "lossy"}}]}`
		fixture.WriteFile(t, filepath.Join(dir, "broker", "config", "edges.json.rollouts.json"), stopped)
		core := nodetest.Start(t, network, dir, adminListen, "roles=namesrv,broker", "broker.max_message=1KiB")
		edge := nodetest.Start(t, network, t.TempDir(), "admin.listen=127.0.0.1:0", "roles=sidecar",
			"sidecar.upstreams={core: {kind: rocketmq, namesrv: [127.0.0.1:9876]}, away: {kind: rocketmq, namesrv: [127.0.0.1:1]}}",
			"sidecar.routes=[{topics: [demo], upstream: core}, {topics: [demo], upstream: away}]",
			"sidecar.downlinks={orders: {upstream: core, from: orders}}")
		time.Sleep(time.Second)
		post(t, network, edge, "small", strings.Repeat("large", 1000))
		must(t, storeMessage(t.Context(), connect(t, client.Options{Network: network}), core.Addr(node.Broker), "orders"))
		must(t, core.Broker().Offsets().Commit(offsets.Committer{}, "orders", "billing", 0, 0))
		lost := fleet.Report{Edge: "lossy", Figures: fleet.Figures{Gaps: 1}}
		must(t, core.Broker().Edges().Report(lost, fleet.Peer{}))
		time.Sleep(3 * time.Minute)
		scrapes = append(scrapes, adminClient{t: t, network: network, addr: edge.Addr(node.Admin)}.expect("/metrics", http.StatusOK))
		edge.Stop()
		degraded := fleet.Report{Edge: "degraded", Figures: fleet.Figures{Status: "degraded", Problem: "unrouted-topic"}}
		must(t, core.Broker().Edges().Report(degraded, fleet.Peer{}))
		for _, pause := range []time.Duration{time.Minute, 15 * time.Minute} {
			time.Sleep(pause)
			scrapes = append(scrapes, adminClient{t: t, network: network, addr: adminAddr}.expect("/metrics", http.StatusOK))
		}
	})
	return scrapes
}

// scrapeElectedGroup returns the metrics of an elected master that has all roles, and of its slave.
func scrapeElectedGroup(t *testing.T) (scrapes []string) {
	network := memnet.New()
	group := []*member{newVoter(t, network, "broker", 1), newVoter(t, network, "broker", 2), newVoter(t, network, "", 3)}
	group[0].set("roles=namesrv,broker,controller,sidecar")
	for _, m := range group {
		m.set("admin.listen=127.0.0.1:0")
		if m.store == "" {
			m.Node = nodetest.StartWith(t, m.options)
		} else {
			m.start()
		}
	}
	initControllers(group[0])
	awaitElected(t, group[:2]...)
	for _, m := range group {
		m.awaitControl("/readyz?replica")
		scrapes = append(scrapes, adminClient{t: t, network: network, addr: m.Addr(node.Admin)}.expect("/metrics", http.StatusOK))
	}
	return scrapes
}

var (
	selectorPattern = regexp.MustCompile(`\b((?:sluice|process)_\w+)(?:\{([^}]*)\})?`)
	matcherPattern  = regexp.MustCompile(`(\w+)(=~|!=|=)"([^"]*)"`)
	groupingPattern = regexp.MustCompile(`(?:by|without|on|ignoring) \(([^)]*)\)|\{\{ ?(?:\$labels\.)?(\w+) ?\}\}`)
	helpPattern     = regexp.MustCompile(`(?m)^# HELP (sluice_\w+) (.*)$`)
)

// exported maps the names of metrics to their labels, and those to their values.
type exported map[string]map[string][]string

func (e exported) add(scrape string) {
	for line := range strings.Lines(scrape) {
		series := selectorPattern.FindStringSubmatch(line)
		if series == nil || !strings.HasPrefix(line, series[1]) {
			continue
		}
		if e[series[1]] == nil {
			e[series[1]] = map[string][]string{}
		}
		for _, label := range matcherPattern.FindAllStringSubmatch(series[2], -1) {
			e[series[1]][label[1]] = append(e[series[1]][label[1]], label[3])
		}
	}
}

// addProblemCodes adds the documented codes, of which a node exports only those that it has now.
func (e exported) addProblemCodes(t *testing.T) {
	text, err := os.ReadFile("../../../docs/reference/problems.md")
	must(t, err)
	for _, code := range regexp.MustCompile("(?m)^\\| `([a-z-]+)`").FindAllStringSubmatch(string(text), -1) {
		e.add(fmt.Sprintf("sluice_problems{code=%[1]q}\nsluice_fleet_problem_edges{code=%[1]q}\n", code[1]))
	}
}

func (e exported) check(t *testing.T, q query) {
	known := map[string]bool{"job": true, "instance": true} // Prometheus adds them
	for _, selector := range selectorPattern.FindAllStringSubmatch(q.expr, -1) {
		labels, ok := e[selector[1]]
		if !ok {
			t.Errorf("no node exports %s", selector[1])
		}
		for label := range labels {
			known[label] = true
		}
		for _, matcher := range matcherPattern.FindAllStringSubmatch(selector[2], -1) {
			for value := range strings.SplitSeq(matcher[3], "|") {
				if !strings.HasPrefix(value, "$") && !slices.Contains(labels[matcher[1]], value) {
					t.Errorf("%s has no series with %s=%q", selector[1], matcher[1], value)
				}
			}
		}
	}
	for _, grouping := range groupingPattern.FindAllStringSubmatch(q.expr+q.text, -1) {
		for label := range strings.SplitSeq(grouping[1]+grouping[2], ", ") {
			if label != "" && !known[label] { // on () names none
				t.Errorf("no metric of %s has the label %s", q.expr, label)
			}
		}
	}
}

func TestRulesDashboardAndGuideMatchRunningNodes(t *testing.T) {
	scrapes, all := append(scrapeFleet(t), scrapeElectedGroup(t)...), exported{}
	for _, scrape := range scrapes {
		promtool(t, scrape, "check", "metrics")
		all.add(scrape)
	}
	all.addProblemCodes(t)
	queries := append(alertQueries(t), dashboardQueries(t)...)
	if len(queries) < 50 {
		t.Fatalf("only %d expressions were found", len(queries))
	}
	for _, q := range queries {
		all.check(t, q)
	}

	text, err := os.ReadFile("../../../docs/reference/metrics.md")
	must(t, err)
	guide, help := string(text), map[string]string{}
	for _, m := range helpPattern.FindAllStringSubmatch(strings.Join(scrapes, ""), -1) {
		help[m[1]] = m[2]
	}
	for name, meaning := range help {
		row := regexp.MustCompile("\\| `" + name + "` \\|[^|]*\\|[^|]*\\| " + regexp.QuoteMeta(meaning) + " \\|")
		if !row.MatchString(guide) {
			t.Errorf("docs/reference/metrics.md lacks the row for %s: %s", name, meaning)
		}
	}
	for _, m := range regexp.MustCompile("`(sluice_(?:broker|namesrv|controller|role|build)_\\w+)`").FindAllStringSubmatch(guide, -1) {
		if help[m[1]] == "" {
			t.Errorf("docs/reference/metrics.md names %s, which no node exports", m[1])
		}
	}
}
