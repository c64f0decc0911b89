package metrics

import (
	"io"
	"maps"
	"math"
	"net/http"
	"net/http/httptest"
	"runtime"
	runtimemetrics "runtime/metrics"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// gather returns what Prometheus's client library makes of collectors. It leaves out repeated series.
func gather(all ...prometheus.Collector) []*dto.MetricFamily {
	registry := prometheus.NewRegistry()
	registry.MustRegister(all...)
	families, _ := registry.Gather()
	return families
}

type constMetrics []prometheus.Metric

func (constMetrics) Describe(chan<- *prometheus.Desc) {}

func (c constMetrics) Collect(out chan<- prometheus.Metric) {
	for _, m := range c {
		out <- m
	}
}

func FuzzTextEqualsThatOfTheClientLibrary(f *testing.F) {
	f.Add("orders", "audit", 1.0)
	f.Add("same", "same", 12345678.0)
	f.Add("a\"b\\c\nd", "", math.Inf(-1))
	f.Add("\xff", "größe", math.NaN())
	f.Fuzz(func(t *testing.T, a, b string, value float64) {
		value += 0 // the library writes -0 as 0
		help, buckets := "Help "+strings.ToValidUTF8(a, ""), map[float64]uint64{1: 7, 0.00025: 2, 1e6: 8}
		var got, want strings.Builder
		var theirs constMetrics
		err := Write(&got, func(s Series) {
			s.Put("up", value, help)
			theirs = append(theirs, prometheus.MustNewConstMetric(prometheus.NewDesc("sluice_up", help, nil, nil), prometheus.GaugeValue, value))
			for i, pair := range [][2]string{{a, b}, {b, a}} {
				labeled := s.Prefixed("broker_").With("topic", pair[0]).With("group", pair[1])
				labeled.Count("sent_total", int64(i), help)
				labeled.Histogram("wait_seconds", 9, value, buckets, help)
				describe := func(name string) *prometheus.Desc {
					return prometheus.NewDesc("sluice_broker_"+name, help, []string{"topic", "group"}, nil)
				}
				values := []string{strings.ToValidUTF8(pair[0], "?"), strings.ToValidUTF8(pair[1], "?")}
				theirs = append(theirs, prometheus.MustNewConstMetric(describe("sent_total"), prometheus.CounterValue, float64(i), values...),
					prometheus.MustNewConstHistogram(describe("wait_seconds"), 9, value, buckets, values...))
			}
		})
		for _, family := range gather(theirs) {
			if _, err := expfmt.MetricFamilyToText(&want, family); err != nil {
				t.Fatal(err)
			}
		}
		if err != nil || got.String() != want.String() {
			t.Errorf("got error %v and\n%s\nwant\n%s", err, &got, &want)
		}
	})
}

func TestProcessHasTheMetricsOfTheClientLibrary(t *testing.T) {
	runtime.GC()
	response := httptest.NewRecorder()
	Handler(func(io.Writer) error { return nil }).ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if got, want := response.Header().Get("Content-Type"), string(expfmt.NewFormat(expfmt.TypeTextPlain)); got != want {
		t.Errorf("content type %q, want %q", got, want)
	}
	parser := expfmt.NewTextParser(model.LegacyValidation)
	ours, err := parser.TextToMetricFamilies(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range gather(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})) {
		name := want.GetName()
		got := ours[name]
		if got == nil || got.GetType() != want.GetType() {
			t.Fatalf("%s is %v, want a %v", name, got, want.GetType())
		}
		isConstant := slices.ContainsFunc([]string{"max", "limit", "gogc", "start_time", "info"}, func(s string) bool { return strings.Contains(name, s) })
		if g, w := got.GetMetric()[0].String(), want.GetMetric()[0].String(); isConstant && g != w {
			t.Errorf("%s is %s, want %s", name, g, w)
		}
		delete(ours, name)
	}
	if rest := slices.Sorted(maps.Keys(ours)); !slices.Equal(rest, []string{"sluice_build_info"}) {
		t.Errorf("the other metrics are %v", rest)
	}
}

func TestRuntimeHasEveryTerm(t *testing.T) {
	for _, m := range runtimeSums {
		for _, term := range m.terms {
			if !slices.ContainsFunc(runtimemetrics.All(), func(d runtimemetrics.Description) bool {
				return d.Name == term && d.Kind == runtimemetrics.KindUint64
			}) {
				t.Errorf("the runtime has no integer %s", term)
			}
		}
	}
}
