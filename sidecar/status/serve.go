package status

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"sync"

	"github.com/sluicemq/sluice/internal/observe/metrics/exposition"
)

const writeBuffer = 16 << 10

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

// Snapshot is Report for callers that do not change its lists, which concurrent calls share.
func (m *Monitor) Snapshot() *Report {
	return m.report(func(r *Report) {
		l := m.lanes.read(m.addLanes)
		r.Lanes, r.Upstreams, r.Orphans, r.Backlog, r.Outlook = l.Lanes, l.Upstreams, l.Orphans, l.Backlog, l.Outlook
		r.Health = l.Health
	})
}

// WriteJSON writes the report one lane at a time. more is nil, or a JSON object whose members are added.
func (r *Report) WriteJSON(w io.Writer, more json.RawMessage) error {
	rest, err := json.Marshal(struct {
		*Report
		Lanes []Lane `json:"lanes,omitempty"` // hides the report's
	}{Report: r})
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(w, writeBuffer) // keeps the first error for Flush
	_, _ = out.Write(rest[:len(rest)-1])
	if len(more) > len("{}") {
		_ = out.WriteByte(',')
		_, _ = out.Write(more[1 : len(more)-1])
	}
	_, _ = out.WriteString(`,"lanes":[`)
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
	return exposition.Handler(func(w io.Writer) error { return m.Snapshot().WriteMetrics(w) })
}
