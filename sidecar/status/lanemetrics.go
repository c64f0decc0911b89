package status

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
	{"sluice_lane_backlog_bytes", "Bytes of the lane's backlog.", false,
		func(l *Lane) float64 { return float64(l.BacklogBytes) }},
	{"sluice_lane_backlog_messages", "Messages stored and not yet acknowledged by the upstream.", false,
		func(l *Lane) float64 { return float64(l.Backlog) }},
	{"sluice_lane_drain_seconds", "Estimated time until the lane has caught up; +Inf while it does not.", false,
		func(l *Lane) float64 { return secondsOrNever(l.Drain) }},
	{"sluice_lane_oldest_age_seconds", "Age of the oldest message in the backlog.", false,
		func(l *Lane) float64 { return l.OldestAge.Seconds() }},
	{"sluice_lane_state", "1 for the lane's current state; other states have no series.", true,
		func(*Lane) float64 { return 1 }},
}

var labelEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// writeLaneMetrics writes the lanes' gauges in Prometheus's text format.
func writeLaneMetrics(w io.Writer, lanes []Lane) error {
	if len(lanes) == 0 {
		return nil
	}
	out := bufio.NewWriterSize(w, writeBuffer) // keeps the first error for Flush
	var line []byte
	for _, g := range laneGauges {
		_, _ = out.WriteString("# HELP " + g.name + " " + g.help + "\n# TYPE " + g.name + " gauge\n")
		for i := range lanes {
			l := &lanes[i]
			line = append(append(line[:0], g.name...), '{')
			if g.byState {
				line = append(appendLabel(line, "state", string(l.State)), ',')
			}
			line = appendLabel(append(appendLabel(line, "topic", l.Topic), ','), "upstream", l.Upstream)
			line = append(strconv.AppendFloat(append(line, "} "...), g.value(l), 'g', -1, 64), '\n')
			_, _ = out.Write(line)
		}
	}
	return out.Flush()
}

func appendLabel(line []byte, name, value string) []byte {
	line = append(append(line, name...), `="`...)
	return append(append(line, labelEscaper.Replace(strings.ToValidUTF8(value, "?"))...), '"')
}
