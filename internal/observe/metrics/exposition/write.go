// Package exposition serves metrics with Prometheus's client library.
package exposition

import (
	"bufio"
	"io"
	"runtime"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"

	"github.com/sluicemq/sluice/internal/observe/metrics"
	"github.com/sluicemq/sluice/internal/observe/version"
)

// Write writes the series of collect in the text format. The calls for one scrape must not have a name in common.
// It holds about 1 KB for each series, so their number must not grow with the number of topics.
func Write(w io.Writer, collect func(metrics.Series)) error {
	return writeRegistry(w, newRegistry(collector(collect)))
}

// processRegistry is not the library's default one, which belongs to a program that embeds Sluice.
var processRegistry = sync.OnceValue(func() *prometheus.Registry {
	return newRegistry(collector(collectBuild), collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
})

func collectBuild(s metrics.Series) {
	build := version.Get()
	s.With("version", build.Version).With("revision", build.Revision).With("goversion", runtime.Version()).
		Count("build_info", 1, "Always 1. The labels identify the binary.")
}

func newRegistry(all ...prometheus.Collector) *prometheus.Registry {
	registry := prometheus.NewRegistry()
	registry.MustRegister(all...)
	return registry
}

func writeRegistry(w io.Writer, registry *prometheus.Registry) error {
	families, _ := registry.Gather() // leaves out a repeated series, which must not cost the others
	out := bufio.NewWriter(w)
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(out, family); err != nil {
			return err
		}
	}
	return out.Flush()
}

// collector calls collect on this goroutine, and returns its series.
func collector(collect func(metrics.Series)) prometheus.Collector {
	var all constMetrics
	known := map[string]*prometheus.Desc{}
	collect(metrics.NewSeries(func(s metrics.Sample) {
		if known[s.Name] == nil {
			known[s.Name] = prometheus.NewDesc(s.Name, s.Help, s.LabelNames, nil)
		}
		all = append(all, constMetric(known[s.Name], s))
	}))
	return all
}

func constMetric(desc *prometheus.Desc, s metrics.Sample) prometheus.Metric {
	switch {
	case s.IsHistogram:
		return prometheus.MustNewConstHistogram(desc, s.Count, s.Value, s.Buckets, s.LabelValues...)
	case strings.HasSuffix(s.Name, "_total"):
		return prometheus.MustNewConstMetric(desc, prometheus.CounterValue, s.Value, s.LabelValues...)
	}
	return prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, s.Value, s.LabelValues...)
}

// constMetrics is an unchecked collector: its series come and go with what they describe.
type constMetrics []prometheus.Metric

func (constMetrics) Describe(chan<- *prometheus.Desc) {}

func (c constMetrics) Collect(out chan<- prometheus.Metric) {
	for _, m := range c {
		out <- m
	}
}
