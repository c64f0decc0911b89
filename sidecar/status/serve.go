package status

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/http"

	"github.com/sluicemq/sluice/internal/observe/metrics/exposition"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

const writeBuffer = 16 << 10

// WriteJSON writes the report one lane at a time. more is nil, or a JSON object whose members are added.
func (r *Report) WriteJSON(w io.Writer, more json.RawMessage) error {
	rest, err := json.Marshal(struct {
		*Report
		Lanes []routestatus.Lane `json:"lanes,omitempty"` // hides the report's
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
