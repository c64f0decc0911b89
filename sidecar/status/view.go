package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/text/units"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

// A View is a routestatus.View for all that a sidecar reports.
type View struct{ routestatus.View }

// Render returns a report as lines of text.
func (v *View) Render(r *Report) string {
	out := new(strings.Builder)
	edge := ""
	if r.Edge != "" { // a standby knows only a configured id
		edge = "edge " + r.Edge + ", "
	}
	fmt.Fprintf(out, "Status   %s (%sup %s)\n", r.Status, edge, routestatus.Span(r.Uptime))
	out.WriteString(v.RenderProblems(r.Health, r.Problems))
	v.replication(out, r.Replication)
	if r.Forwards() {
		v.Backlog(out, &r.Report)
	}
	v.delayed(out, r.Delayed)
	fmt.Fprintf(out, "Spool    %s, %s free on its disk\n", routestatus.Share(r.Spool.Bytes, r.Spool.MaxBytes), units.Size(r.Spool.DiskFree))
	if r.Spool.ReservedBytes > 0 {
		fmt.Fprintf(out, "         %s of messages, forwarded ones included; the rest is reserved\n", units.Size(r.Spool.Bytes-r.Spool.ReservedBytes))
	}
	if r.Spool.CompressedBytes > 0 {
		fmt.Fprintf(out, "         with %s of messages in compressed form\n", units.Size(r.Spool.CompressedBytes))
	}
	v.Routes(out, &r.Report)
	v.streams(out, r)
	v.entrances(out, r)
	v.Doubts(out, &r.Report)
	notes := r.Notes()
	if len(notes) > 0 {
		fmt.Fprintf(out, "\n%s\n", strings.Join(notes, "\n"))
	}
	return out.String()
}

func (v *View) streams(out *strings.Builder, r *Report) {
	var rows [][]any
	for _, s := range r.Streams {
		var lost []string
		for _, cause := range slices.Sorted(maps.Keys(s.Lost)) {
			if l := s.Lost[cause]; l.Messages > 0 {
				lost = append(lost, fmt.Sprintf("%d %s", l.Messages-l.Arrived, cause))
			} else {
				lost = append(lost, "unknown "+string(cause))
			}
		}
		holds := routestatus.Share(s.Bytes, s.MaxBytes)
		switch {
		case !s.Unlimited:
		case r.Spool.MaxBytes > 0 && s.Bytes > r.Spool.MaxBytes:
			holds = units.Size(s.Bytes) + " before compression"
		default: // its MaxBytes is an estimate, which assumes that the backlog compresses
			holds = routestatus.Share(s.Bytes, r.Spool.MaxBytes)
		}
		var accepted any = s.Accepted
		if s.Unchanged > 0 {
			accepted = fmt.Sprintf("%d (%d unchanged)", s.Accepted, s.Unchanged)
		}
		rows = append(rows, []any{s.Name, holds, s.WhenFull, accepted, s.Rejected, cmp.Or(strings.Join(lost, ", "), "0")})
	}
	v.Table(out, "STREAM,HOLDS,WHEN FULL,ACCEPTED,REJECTED,DROPPED", rows)
}

func (v *View) entrances(out *strings.Builder, r *Report) {
	var doors, downlinks [][]any
	for _, d := range r.Doors {
		doors = append(doors, []any{d.Name, d.Messages, units.Size(d.Bytes), d.Limited, d.Denied, d.Figures.AllDropped(), d.Rejected})
	}
	for _, d := range r.Downlinks {
		if d.Topics != nil {
			d.Name += fmt.Sprintf(" (topics: %d)", *d.Topics)
		}
		downlinks = append(downlinks, []any{d.Name, d.State, d.Pending, d.Stored, d.Expired, d.Looped, d.Refused, d.Missed})
	}
	v.Table(out, "INPUT,MESSAGES,PAYLOAD,LIMITED,DENIED,DROPPED,REJECTED", doors)
	v.Table(out, "DOWNLINK,STATE,PENDING,STORED,EXPIRED,LOOPED,REFUSED,MISSED", downlinks)
}
