package monitor

import (
	"flag"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/internal/observe/brokerstats"
	"github.com/sluicemq/sluice/internal/observe/metrics"
	"github.com/sluicemq/sluice/internal/observe/metrics/exposition"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/spool/segment"
)

//go:generate go test -run ^TestMetricReferenceIsCurrent$ . -update

var update = flag.Bool("update", false, "rewrite docs/reference/metrics.md")

const metricsIntroduction = "`/metrics` has these, and the usual `go_*` and `process_*` metrics. In names and labels, a `door` is an input and a `lane`\n" +
	"forwards one topic to one upstream. [Operate](../operate.md) explains scraping, and [deploy/monitoring](../../deploy/monitoring) has\n" +
	"alert rules and a dashboard.\n"

// A metricSection lists the metrics whose names, after "sluice_", begin with one of its prefixes and are in no earlier section.
type metricSection struct {
	title, note string
	prefixes    []string
}

var metricSections = []metricSection{
	{"Process", "", []string{"build_", "problems", "progressing", "ready", "role_"}},
	{"Stores", "Names with `broker_` describe a broker's store, and the others a sidecar's.",
		[]string{"disk_", "memory_", "spool_", "broker_disk_", "broker_memory_", "broker_spool_"}},
	{"Broker", "Series with the label `topic` or `group` name at most 100. The rest are summed as `(other)`, except for ages and consumers.\n" +
		"Gauges name the largest values at each scrape. Counters name the busiest, selected again at most every five minutes; no counter\n" +
		"decreases, and a name disappears after a day without traffic.\n\n" +
		"Lag leaves out system groups, and topics that a group's connected members no longer subscribe to. A slave reports lag from its\n" +
		"copy of the offsets, so leave slaves out of sums.", []string{"broker_"}},
	{"Fleet", "A master broker serves these, each from its own view. Sums leave out the edges that are `unreported`. Series with the label\n" +
		"`edge` name at most 20 unless their meaning says otherwise, and none whose value is 0.", []string{"fleet_"}},
	{"Replication", "", []string{"replica_"}},
	{"Controller, name server and gateway", "", []string{"controller_", "namesrv_", "gateway_"}},
	{"Sidecar", "A broker with routes has the series of upstreams, routes, dead letters, gaps and dropped messages too.\nEach forwarded topic has five series for each of its upstreams. The label `group` names at most 100, as at a broker.", []string{""}},
}

// fullReport returns a report of all roles that has a series of every metric.
func fullReport() *Report {
	r := &Report{Sidecar: &status.Report{}, brokerReading: &brokerstats.Reading{}}
	r.Sections = Sections{Roles: []string{RoleSidecar}, Broker: &Broker{}, Controller: &controller.Status{}, Namesrv: &Namesrv{}, Gateway: &gateway.Stats{}}
	for _, part := range []any{r.Sidecar, r.Broker, r.brokerReading} {
		fixture.Fill(reflect.ValueOf(part).Elem())
	}
	r.Health = r.Sidecar.Health
	r.Sidecar.Replication = &replica.Status{Role: replica.Master, Slaves: []replica.SlaveStatus{{ID: 1}}, Controllers: &replica.ControllerStatus{}}
	return r
}

// scrapeAllRoles returns the metrics of a full report and of a fleet with a quiet edge, by name.
func scrapeAllRoles(t *testing.T) map[string]*dto.MetricFamily {
	response := httptest.NewRecorder()
	fixture.Bubble(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "edges.json")
		fixture.WriteFile(t, path+".rollouts.json", `{"rollouts": [{"version": "1-abcd", "edges": ["*"], "stop": {"edge": "edge"}}]}`)
		edges := fleet.Open(fleet.Options{FS: segment.OS(), Path: path, Logger: slog.New(slog.DiscardHandler)})
		figures := fleet.Figures{Backlog: 1, OldestAge: time.Second, Undelivered: 2, Gaps: 1, DeadLetters: 1, Interval: time.Minute}
		_ = edges.Report(fleet.Report{Edge: "edge", Figures: figures}, fleet.Peer{})
		time.Sleep(time.Hour)
		exposition.Handler(func(w io.Writer) error {
			return fullReport().writeMetrics(w, []func(metrics.Series){edges.Collect})
		}).ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	})
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return families
}

// TestMetricReferenceIsCurrent checks the page against the collectors. A system test in cmd/internal/node checks it against running nodes.
func TestMetricReferenceIsCurrent(t *testing.T) {
	families, rows := scrapeAllRoles(t), make([]string, len(metricSections))
	for _, name := range slices.Sorted(maps.Keys(families)) {
		section := slices.IndexFunc(metricSections, func(s metricSection) bool {
			return slices.ContainsFunc(s.prefixes, func(prefix string) bool { return strings.HasPrefix(name, "sluice_"+prefix) })
		})
		if section < 0 {
			continue // of the Go runtime or the process
		}
		family := families[name]
		var labels []string
		for _, label := range family.GetMetric()[0].GetLabel() {
			labels = append(labels, label.GetName())
		}
		rows[section] += fmt.Sprintf("| `%s` | %s | %s | %s |\n", name, strings.ToLower(family.GetType().String()), strings.Join(labels, ", "), family.GetHelp())
	}
	body := metricsIntroduction
	for i, section := range metricSections {
		body += "\n" + strings.TrimSpace("## "+section.title+"\n\n"+section.note) + "\n\n| Name | Type | Labels | Meaning |\n|---|---|---|---|\n" + rows[i]
	}
	fixture.Page{Path: "../../../docs/reference/metrics.md", Title: "Metrics", Source: "a scrape of all roles in `cmd/internal/monitor/`", Body: body}.Check(t, *update)
}

// TestScrapeHasEveryDeclaredMetric finds metrics that a collector writes only under a condition that scrapeAllRoles does not meet.
func TestScrapeHasEveryDeclaredMetric(t *testing.T) {
	names := slices.Collect(maps.Keys(scrapeAllRoles(t)))
	declaration := regexp.MustCompile(`\.(?:Count|Put|Flag|Histogram)\("(\w+)",`)
	for _, dir := range []string{"cmd/internal/monitor", "internal/observe/brokerstats", "internal/fleet", "internal/fleet/gateway", "internal/observe/health", "sidecar/status", "upstream/routestatus"} {
		files, err := filepath.Glob(filepath.Join("../../..", dir, "*.go"))
		if err != nil || len(files) == 0 {
			t.Fatalf("no sources in %s: %v", dir, err)
		}
		for _, file := range files {
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, declared := range declaration.FindAllStringSubmatch(string(source), -1) {
				if !slices.Contains(names, "sluice_"+declared[1]) && !slices.Contains(names, "sluice_broker_"+declared[1]) {
					t.Errorf("%s declares %s, which the scrape lacks", file, declared[1])
				}
			}
		}
	}
}
