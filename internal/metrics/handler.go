package metrics

import (
	"compress/gzip"
	"io"
	"net/http"
	"runtime"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"

	"github.com/sluicemq/sluice/internal/version"
)

const maxScrapes = 8 // at once

// process gathers the metrics of the process. A process that is never scraped does not build it.
var process = sync.OnceValue(func() prometheus.Gatherer {
	build := version.Get()
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), collector(func(s Series) {
		s.With("version", build.Version).With("revision", build.Revision).With("goversion", runtime.Version()).
			Count("build_info", 1, "Always 1. The labels identify the binary.")
	}))
	return registry
})

// Handler serves what write writes for each scrape, followed by the metrics of the process.
func Handler(write func(io.Writer) error) http.Handler {
	scrapes := make(chan struct{}, maxScrapes)
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		select {
		case scrapes <- struct{}{}:
			defer func() { <-scrapes }()
		default:
			http.Error(w, "too many concurrent scrapes; try again later", http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", string(expfmt.NewFormat(expfmt.TypeTextPlain)))
		var out io.Writer = w
		if acceptsGzip(request) {
			w.Header().Set("Content-Encoding", "gzip")
			compressor, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
			defer func() { _ = compressor.Close() }()               // fails when the client has gone
			out = compressor
		}
		if write(out) == nil {
			_ = writeGathered(out, process()) // fails when the client has gone
		}
	})
}

func acceptsGzip(r *http.Request) bool {
	for coding := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		if strings.TrimSpace(coding) == "gzip" {
			return true
		}
	}
	return false
}

// Write writes the series of collect. The calls for one scrape must not have a name in common.
func Write(w io.Writer, collect func(Series)) error {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collector(collect))
	return writeGathered(w, registry)
}

func writeGathered(w io.Writer, from prometheus.Gatherer) error {
	families, _ := from.Gather() // an error leaves out only the series concerned
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(w, family); err != nil {
			return err
		}
	}
	return nil
}
