package routestatus

import (
	"bufio"
	"io"
	"strconv"
	"strings"
)

// laneGauges have a series for each topic and upstream. They are written directly, because the
// Prometheus client holds about 1 KB per series during a scrape.
var laneGauges = []struct {
	name, help string
	byState    bool
	value      func(*Lane) float64
}{
	{"sluice_lane_backlog_bytes", "Bytes of the route's backlog.", false,
		func(l *Lane) float64 { return float64(l.BacklogBytes) }},
	{"sluice_lane_backlog_messages", "Messages stored and not yet acknowledged by the upstream.", false,
		func(l *Lane) float64 { return float64(l.Backlog) }},
	{"sluice_lane_drain_seconds", "Estimated time until the route has caught up; +Inf while it does not.", false,
		func(l *Lane) float64 { return secondsOrNever(l.Drain) }},
	{"sluice_lane_oldest_age_seconds", "Age of the oldest message in the backlog.", false,
		func(l *Lane) float64 { return l.OldestAge.Seconds() }},
	{"sluice_lane_state", "1 for the route's current state; other states have no series.", true,
		func(*Lane) float64 { return 1 }},
}

var labelEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// WriteLaneMetrics writes the gauges of lanes and orphans in Prometheus's text format.
func (r *Report) WriteLaneMetrics(w io.Writer) error {
	out := gaugeWriter{Writer: bufio.NewWriterSize(w, 16<<10)}
	for _, g := range laneGauges {
		for i := range r.Lanes {
			l := &r.Lanes[i]
			out.begin(g.name, g.help)
			if g.byState {
				out.line = append(appendLabel(out.line, "state", string(l.State)), ',')
			}
			out.end(l.Topic, l.Upstream, g.value(l))
		}
	}
	for _, o := range r.Orphans {
		out.begin("sluice_orphaned_messages", "Messages kept for an upstream that no longer has a route.")
		out.end(o.Topic, o.Upstream, float64(o.Backlog))
	}
	return out.Flush()
}

// A gaugeWriter writes one series at a time. It keeps the first error for Flush.
type gaugeWriter struct {
	*bufio.Writer
	name string // of the last series
	line []byte
}

func (w *gaugeWriter) begin(name, help string) {
	if name != w.name {
		_, _ = w.WriteString("# HELP " + name + " " + help + "\n# TYPE " + name + " gauge\n")
	}
	w.name, w.line = name, append(append(w.line[:0], name...), '{')
}

func (w *gaugeWriter) end(topic, upstream string, value float64) {
	w.line = appendLabel(append(appendLabel(w.line, "topic", topic), ','), "upstream", upstream)
	w.line = append(strconv.AppendFloat(append(w.line, "} "...), value, 'g', -1, 64), '\n')
	_, _ = w.Write(w.line)
}

func appendLabel(line []byte, name, value string) []byte {
	line = append(append(line, name...), `="`...)
	return append(append(line, labelEscaper.Replace(strings.ToValidUTF8(value, "?"))...), '"')
}
