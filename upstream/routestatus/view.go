package routestatus

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/text/units"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/lanes"
)

const mostRows = 10

// A View shows reports to a person. Of several in a row it shows how far the largest
// backlog among them has drained. The zero value is ready; it is for one goroutine.
type View struct {
	All bool // no table is cut short, and no problem stands for others

	peak int64
}

// Render returns the lines about upstreams and routes.
func (v *View) Render(r *Report) string {
	out := new(strings.Builder)
	v.Backlog(out, r)
	v.Routes(out, r)
	v.Doubts(out, r)
	return out.String()
}

// Backlog writes what is undelivered.
func (v *View) Backlog(out *strings.Builder, r *Report) {
	v.backlog(out, r)
	v.undelivered(out, r.Remaining())
}

// RenderProblems returns the lines of a report's problems, or with All a line for each problem that it lists.
func (v *View) RenderProblems(problems health.List, lines []string) string {
	if v.All && len(problems) > 0 {
		return problems.RenderAll()
	}
	return problems.Render(lines)
}

// Routes writes the tables of upstreams, routes and unrouted topics.
func (v *View) Routes(out *strings.Builder, r *Report) {
	if r.Gaps.Records > 0 {
		fmt.Fprintf(out, "Gaps     %d recorded; see 'sluice gaps'\n", r.Gaps.Records)
	}
	v.upstreams(out, r)
	v.lanes(out, r)
	v.unrouted(out, r)
}

func (v *View) backlog(out *strings.Builder, r *Report) {
	if r.Backlog == 0 {
		v.peak = 0
		out.WriteString("Backlog  none\n")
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
	fmt.Fprintf(out, "Backlog  %d (%s), oldest %s, %s\n", r.Backlog, units.Size(r.BacklogBytes), Span(r.OldestAge), outlook)
	if v.peak = max(v.peak, r.Backlog); v.peak > r.Backlog {
		const width = 40
		gone := v.peak - r.Backlog
		full := int(gone * width / v.peak)
		fmt.Fprintf(out, "         [%s%s] %d %% of %d\n", strings.Repeat("#", full), strings.Repeat(".", width-full), gone*100/v.peak, v.peak)
	}
}

func (v *View) upstreams(out *strings.Builder, r *Report) {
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
		if u.RateLimit > 0 || u.DailyBudget > 0 || u.Linger > lanerule.CoreLinger {
			rate := "-"
			if u.RateLimit > 0 {
				rate = units.Size(u.RateLimit) + "/s"
			}
			limits = append(limits, []any{u.Name, cmp.Or(u.Profile, "-"), rate, Share(u.UsedToday, u.DailyBudget), u.Linger.String()})
		}
	}
	v.Table(out, "UPSTREAM,STATE,BACKLOG,IN/S,OUT/S,DRAIN,FORWARDED,LAST ACK", rows)
	v.Table(out, "UPSTREAM,PROFILE,RATE LIMIT,SENT TODAY,LINGER", limits)
	v.Table(out, "UPSTREAM,EXPIRED", expired)
}

// lanes lists those first that do worst.
func (v *View) lanes(out *strings.Builder, r *Report) {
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
		rows = append(rows, []any{l.Topic, to, l.State, l.Backlog, units.Size(l.BacklogBytes), oldest, estimate(l.Drain)})
	}
	v.Table(out, "TOPIC,UPSTREAM,STATE,BACKLOG,SIZE,OLDEST,DRAIN", rows)
}

// Doubts lists what is not known to be upstream exactly once, the newest first.
func (v *View) Doubts(out *strings.Builder, r *Report) {
	var rows [][]any
	for _, u := range r.Upstreams {
		for _, d := range slices.Backward(u.Sender.Ranges) {
			rows = append(rows, []any{u.Name, d.Source.Topic, d.Source.Queue, fmt.Sprintf("%d-%d", d.From, d.To-1), d.Cause})
		}
	}
	v.Table(out, "UNCERTAIN AT,TOPIC,QUEUE,OFFSETS,CAUSE", rows)
	if len(rows) > 0 {
		out.WriteString("These messages may not be upstream exactly once and in order.\n")
	}
	if slices.ContainsFunc(r.Upstreams, func(u Upstream) bool { return len(u.Sender.Ranges) >= forward.MaxRanges }) {
		out.WriteString("Older ranges are only in the log.\n")
	}
}

// Table writes rows below a head, whose columns are separated by commas.
func (v *View) Table(out *strings.Builder, head string, rows [][]any) {
	if len(rows) == 0 {
		return
	}
	t := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	_, _ = fmt.Fprintf(t, "\n%s\n", strings.ReplaceAll(head, ",", "\t"))
	for i, row := range rows {
		if i == mostRows && !v.All {
			_, _ = fmt.Fprintf(t, "and %d more; --all lists them\n", len(rows)-i)
			break
		}
		_, _ = fmt.Fprintf(t, strings.Repeat("%v\t", len(row)-1)+"%v\n", row...)
	}
	_ = t.Flush() // these writes go to memory
}
