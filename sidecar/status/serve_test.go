package status

import (
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"testing"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

// scrape returns a report's metrics as Prometheus's parser reads them.
func scrape(t *testing.T, r *Report) []*dto.MetricFamily {
	t.Helper()
	var text bytes.Buffer
	if err := r.WriteMetrics(&text); err != nil {
		t.Fatal(err)
	}
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(&text)
	if err != nil {
		t.Fatal(err)
	}
	return slices.Collect(maps.Values(families))
}

func TestLaneMetricsEscapeLabels(t *testing.T) {
	const name = "a\"b\\c\nd"
	families := scrape(t, &Report{Lanes: []routestatus.Lane{{LaneStatus: lanes.LaneStatus{Upstream: name, Topic: "t"}}}})
	i := slices.IndexFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == "sluice_lane_drain_seconds" })
	if m := families[i].GetMetric()[0]; m.GetLabel()[1].GetValue() != name || !math.IsInf(m.GetGauge().GetValue(), 1) {
		t.Errorf("got %v", m)
	}
}

func TestScrapeAllocatesNothingPerTopic(t *testing.T) {
	allocations := func(topics int) float64 {
		var r Report
		for i := range topics {
			r.Lanes = append(r.Lanes, routestatus.Lane{LaneStatus: lanes.LaneStatus{Upstream: "core", Topic: strconv.Itoa(i)}})
			r.Orphans = append(r.Orphans, lanes.Orphan{Upstream: "former", Topic: strconv.Itoa(i), Backlog: 1})
		}
		return testing.AllocsPerRun(1, func() {
			if err := r.WriteMetrics(io.Discard); err != nil {
				t.Error(err)
			}
		})
	}
	if few, many := allocations(10), allocations(10_000); many > few+1000 {
		t.Errorf("%v allocations with 10,000 topics, and %v with 10", many, few)
	}
}

func TestStreamedReportEqualsTheMarshalledOne(t *testing.T) {
	var r Report
	fixture.Fill(reflect.ValueOf(&r).Elem())
	for _, r.Lanes = range [][]routestatus.Lane{{}, r.Lanes, slices.Repeat(r.Lanes, 3)} {
		var streamed bytes.Buffer
		marshalled, err := json.Marshal(&r)
		var got, want any
		if err != nil || r.WriteJSON(&streamed, nil) != nil || json.Unmarshal(streamed.Bytes(), &got) != nil || json.Unmarshal(marshalled, &want) != nil {
			t.Fatalf("%v: %s", err, &streamed)
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got %s, want %s", &streamed, marshalled)
		}
	}
}
