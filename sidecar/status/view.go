package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/text/units"
	"github.com/sluicemq/sluice/upstream/lanes"
)

const mostRows = 10

// A View shows reports to a person. Of several in a row it shows how far the largest
// backlog among them has drained. The zero value is ready; it is for one goroutine.
type View struct {
	All bool // no table is cut short, and no problem stands for others

	peak int64
	out  strings.Builder
}

// Render returns a report as lines of text.
func (v *View) Render(r *Report) string {
	v.out.Reset()
	edge := ""
	if r.Edge != "" { // a standby knows only a configured id
		edge = "edge " + r.Edge + ", "
	}
	fmt.Fprintf(&v.out, "Status   %s (%sup %s)\n", r.Status, edge, Span(r.Uptime))
	v.out.WriteString(v.RenderProblems(r.Health, r.Problems))
	v.replication(r.Replication)
	if r.forwards() {
		v.backlog(r)
		v.undelivered(r.Remaining())
	}
	v.delayed(r.Delayed)
	fmt.Fprintf(&v.out, "Spool    %s, %s free on its disk\n", share(r.Spool.Bytes, r.Spool.MaxBytes), Size(r.Spool.DiskFree))
	if r.Spool.ReservedBytes > 0 {
		fmt.Fprintf(&v.out, "         %s of messages, forwarded ones included; the rest is reserved\n", Size(r.Spool.Bytes-r.Spool.ReservedBytes))
	}
	if r.Spool.CompressedBytes > 0 {
		fmt.Fprintf(&v.out, "         with %s of messages in compressed form\n", Size(r.Spool.CompressedBytes))
	}
	v.routes(r)
	v.streams(r)
	v.entrances(r)
	v.doubts(r)
	notes := r.Notes()
	if len(notes) > 0 {
		fmt.Fprintf(&v.out, "\n%s\n", strings.Join(notes, "\n"))
	}
	return v.out.String()
}

// RenderProblems returns the lines of a report's problems, or with All a line for each problem that it lists.
func (v *View) RenderProblems(problems health.List, lines []string) string {
	if v.All && len(problems) > 0 {
		return problems.RenderAll()
	}
	return problems.Render(lines)
}

// RenderForwarding returns only the lines about upstreams and routes, which a broker has too.
func (v *View) RenderForwarding(r *Report) string {
	v.out.Reset()
	v.backlog(r)
	v.undelivered(r.Remaining())
	v.routes(r)
	v.doubts(r)
	return v.out.String()
}

func (v *View) routes(r *Report) {
	if r.Gaps.Records > 0 {
		fmt.Fprintf(&v.out, "Gaps     %d recorded; see 'sluice gaps'\n", r.Gaps.Records)
	}
	v.upstreams(r)
	v.lanes(r)
	v.unrouted(r)
}

func (v *View) backlog(r *Report) {
	if r.Backlog == 0 {
		v.peak = 0
		v.out.WriteString("Backlog  none\n")
		return
	}
	outlook := "not draining"
	if r.Drain != nil && *r.Drain == 0 {
		outlook, v.peak = "keeping up", 0
	} else if r.Drain != nil {
		outlook = "drained in about " + Span(max(*r.Drain, time.Second))
	} else if r.Rate >= 1 {
		outlook = "not catching up"
	}
	if r.FullIn != nil && r.Spool.Writable {
		outlook += ", full in about " + Span(max(*r.FullIn, time.Second))
	}
	fmt.Fprintf(&v.out, "Backlog  %d (%s), oldest %s, %s\n", r.Backlog, Size(r.BacklogBytes), Span(r.OldestAge), outlook)
	if v.peak = max(v.peak, r.Backlog); v.peak > r.Backlog {
		const width = 40
		gone := v.peak - r.Backlog
		full := int(gone * width / v.peak)
		fmt.Fprintf(&v.out, "         [%s%s] %d %% of %d\n", strings.Repeat("#", full), strings.Repeat(".", width-full), gone*100/v.peak, v.peak)
	}
}

func (v *View) upstreams(r *Report) {
	var rows, limits, expired [][]any
	for _, u := range r.Upstreams {
		last := "-"
		if !u.LastAccepted.IsZero() {
			last = Span(r.Time.Sub(u.LastAccepted)) + " ago"
		}
		rows = append(rows, []any{u.Name, u.State, u.Backlog, units.Number(u.Inflow), units.Number(u.Rate), estimate(u.Drain), u.Forwarded, last})
		if u.Expired > 0 {
			expired = append(expired, []any{u.Name, u.Expired})
		}
		if u.RateLimit > 0 || u.DailyBudget > 0 || u.Linger > 0 {
			rate := "-"
			if u.RateLimit > 0 {
				rate = Size(u.RateLimit) + "/s"
			}
			limits = append(limits, []any{u.Name, cmp.Or(u.Profile, "-"), rate, share(u.UsedToday, u.DailyBudget), u.Linger.String()})
		}
	}
	v.table("UPSTREAM,STATE,BACKLOG,IN/S,OUT/S,DRAIN,FORWARDED,LAST ACK", rows)
	v.table("UPSTREAM,PROFILE,RATE LIMIT,SENT TODAY,LINGER", limits)
	v.table("UPSTREAM,EXPIRED", expired)
}

// lanes lists those first that do worst.
func (v *View) lanes(r *Report) {
	var rows [][]any
	states := lanes.States()
	for _, l := range slices.SortedStableFunc(slices.Values(r.Lanes), func(a, b Lane) int {
		return cmp.Or(cmp.Compare(slices.Index(states, b.State), slices.Index(states, a.State)), cmp.Compare(b.Backlog, a.Backlog))
	}) {
		to, oldest := l.Upstream, "-"
		if l.Via != "" {
			to += " via " + l.Via
		}
		if l.Backlog > 0 {
			oldest = Span(l.OldestAge)
		}
		rows = append(rows, []any{l.Topic, to, l.State, l.Backlog, Size(l.BacklogBytes), oldest, estimate(l.Drain)})
	}
	v.table("TOPIC,UPSTREAM,STATE,BACKLOG,SIZE,OLDEST,DRAIN", rows)
}

func (v *View) streams(r *Report) {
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
		holds := share(s.Bytes, s.MaxBytes)
		switch {
		case !s.Unlimited:
		case r.Spool.MaxBytes > 0 && s.Bytes > r.Spool.MaxBytes:
			holds = Size(s.Bytes) + " before compression"
		default: // its MaxBytes is an estimate, which assumes that the backlog compresses
			holds = share(s.Bytes, r.Spool.MaxBytes)
		}
		rows = append(rows, []any{s.Name, holds, s.WhenFull, s.Accepted, s.Rejected, cmp.Or(strings.Join(lost, ", "), "0")})
	}
	v.table("STREAM,HOLDS,WHEN FULL,ACCEPTED,REJECTED,DROPPED", rows)
}

func (v *View) entrances(r *Report) {
	var doors, downlinks [][]any
	for _, d := range r.Doors {
		doors = append(doors, []any{d.Name, d.Messages, Size(d.Bytes), d.Limited, d.Denied, d.Figures.AllDropped(), d.Rejected})
	}
	for _, d := range r.Downlinks {
		if d.Topics != nil {
			d.Name += fmt.Sprintf(" (topics: %d)", *d.Topics)
		}
		downlinks = append(downlinks, []any{d.Name, d.State, d.Pending, d.Stored, d.Expired, d.Looped, d.Refused, d.Missed})
	}
	v.table("INPUT,MESSAGES,PAYLOAD,LIMITED,DENIED,DROPPED,REJECTED", doors)
	v.table("DOWNLINK,STATE,PENDING,STORED,EXPIRED,LOOPED,REFUSED,MISSED", downlinks)
}

// doubts lists what is not known to be upstream exactly once, the newest first.
func (v *View) doubts(r *Report) {
	var rows [][]any
	for _, u := range r.Upstreams {
		for _, d := range slices.Backward(u.Sender.Ranges) {
			rows = append(rows, []any{u.Name, d.Source.Topic, d.Source.Queue, fmt.Sprintf("%d-%d", d.From, d.To-1), d.Cause})
		}
	}
	v.table("UNCERTAIN AT,TOPIC,QUEUE,OFFSETS,CAUSE", rows)
	if len(rows) > 0 {
		v.out.WriteString("These messages may not be upstream exactly once and in order.\n")
	}
}

func (v *View) table(head string, rows [][]any) {
	if len(rows) == 0 {
		return
	}
	t := tabwriter.NewWriter(&v.out, 0, 4, 2, ' ', 0)
	fmt.Fprintf(t, "\n%s\n", strings.ReplaceAll(head, ",", "\t"))
	for i, row := range rows {
		if i == mostRows && !v.All {
			fmt.Fprintf(t, "and %d more; --all lists them\n", len(rows)-i)
			break
		}
		fmt.Fprintf(t, strings.Repeat("%v\t", len(row)-1)+"%v\n", row...)
	}
	_ = t.Flush() // into memory
}
