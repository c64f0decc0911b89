package status

import (
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestMetricsFollowTheConventionsAndAreDocumented(t *testing.T) {
	var r Report
	fixture.Fill(reflect.ValueOf(&r).Elem())
	r.Replication = &replica.Status{Role: replica.Master, Slaves: []replica.SlaveStatus{{ID: 1}}, Controllers: &replica.ControllerStatus{}}
	families := scrape(t, &r)
	if problems, err := promlint.NewWithMetricFamilies(families).Lint(); err != nil || len(problems) > 0 {
		t.Errorf("promlint: %v, %v", problems, err)
	}
	guide, err := os.ReadFile("../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		var labels []string
		for _, l := range f.GetMetric()[0].GetLabel() {
			labels = append(labels, l.GetName())
		}
		row := fmt.Sprintf("| `%s` | %s | %s | %s |", f.GetName(), strings.ToLower(f.GetType().String()), strings.Join(labels, ", "), f.GetHelp())
		if !strings.Contains(string(guide), row) {
			t.Errorf("docs/reference/metrics.md lacks the row\n%s", row)
		}
	}
}
