package status

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"
)

const (
	writeBuffer = 16 << 10
	maxScrapes  = 8 // at once
)

// A laneSharer lets concurrent requests share one list of lanes, which takes megabytes with thousands
// of topics. Each caller gets a list that was read after the call began.
type laneSharer struct {
	reading sync.Mutex // held while lanes are read; before mu
	mu      sync.Mutex
	next    *Report // filled by the next read
}

// read returns a report in which only addLanes has run. The caller must not change its lists.
func (s *laneSharer) read(addLanes func(*Report)) Report {
	s.mu.Lock()
	if s.next == nil {
		s.next = new(Report)
	}
	r := s.next
	s.mu.Unlock()

	s.reading.Lock()
	defer s.reading.Unlock()
	s.mu.Lock()
	first := s.next == r
	if first {
		s.next = nil
	}
	s.mu.Unlock()
	if first {
		addLanes(r)
	}
	return *r
}

// sharedReport is Report for callers that do not change the result.
func (m *Monitor) sharedReport() *Report {
	return m.report(func(r *Report) {
		l := m.lanes.read(m.addLanes)
		r.Lanes, r.Upstreams, r.Orphans, r.Backlog, r.Outlook = l.Lanes, l.Upstreams, l.Orphans, l.Backlog, l.Outlook
	})
}

// writeReport writes a report as JSON, one lane at a time.
func writeReport(w io.Writer, r *Report) error {
	rest, err := json.Marshal(struct {
		*Report
		Lanes []Lane `json:"lanes,omitempty"` // hides the report's
	}{Report: r})
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(w, writeBuffer) // keeps the first error for Flush
	_, _ = out.Write(append(bytes.TrimSuffix(rest, []byte("}")), `,"lanes":[`...))
	var lane bytes.Buffer
	encoder := json.NewEncoder(&lane)
	for i := range r.Lanes {
		if lane.Reset(); i > 0 {
			lane.WriteByte(',')
		}
		if err := encoder.Encode(&r.Lanes[i]); err != nil {
			return err
		}
		_, _ = out.Write(bytes.TrimSuffix(lane.Bytes(), []byte("\n")))
	}
	_, _ = out.WriteString("]}\n")
	return out.Flush()
}

// Metrics returns the handler for Prometheus. Each scrape makes one Report, and gets the text format.
func (m *Monitor) Metrics() http.Handler {
	return metricsHandler(func() (collector, []Lane) {
		r := m.sharedReport()
		return r.collect, r.Lanes
	})
}

// metricsHandler serves the metrics of the process, and what read returns for each scrape.
func metricsHandler(read func() (collector, []Lane)) http.Handler {
	process := prometheus.NewRegistry()
	process.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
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
		collect, lanes := read()
		_ = writeMetrics(out, collect, lanes, process) // fails when the client has gone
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

// writeMetrics writes the metrics of collect, lanes and more in Prometheus's text format.
func writeMetrics(w io.Writer, collect collector, lanes []Lane, more ...prometheus.Gatherer) error {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collect)
	families, _ := append(prometheus.Gatherers{registry}, more...).Gather() // an error leaves out only the series concerned
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(w, family); err != nil {
			return err
		}
	}
	return writeLaneMetrics(w, lanes)
}
