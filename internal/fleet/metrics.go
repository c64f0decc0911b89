package fleet

import (
	"cmp"
	"maps"
	"slices"

	"github.com/sluicemq/sluice/internal/observe/metrics"
)

const (
	// worstEdges is the number of edges that get a series of their own in a per-edge metric.
	worstEdges = 20
	// namedAbsences replaces it for absent edges, so that an alert on one edge works during a wide outage too.
	namedAbsences = 1000
	// namedVersions is the number of versions that get a series. The rest count as otherVersions.
	namedVersions = 20
	otherVersions = "other"
)

// A gauge is one reported figure, exported for the whole fleet and for its worst edges.
type gauge struct {
	name, what string
	value      func(*Figures) float64
	largest    bool // the fleet's value is the maximum instead of the sum
}

var gauges = [...]gauge{
	{"undelivered_messages", "Undelivered messages", func(f *Figures) float64 { return float64(f.Undelivered) }, false},
	{"backlog_messages", "Unforwarded messages", func(f *Figures) float64 { return float64(f.Backlog) }, false},
	{"oldest_age_seconds", "Age of the oldest unforwarded message", func(f *Figures) float64 { return f.OldestAge.Seconds() }, true},
	{"gaps", "Gap records", func(f *Figures) float64 { return float64(f.Gaps) }, false},
	{"dead_letters", "Dead letters", func(f *Figures) float64 { return float64(f.DeadLetters) }, false},
}

// A sample is the value of one edge.
type sample struct {
	edge  string
	value float64
}

// Collect writes the table's metrics. Their number is bounded, whatever the size of the fleet.
func (t *Table) Collect(s metrics.Series) {
	edges, byState := t.List(), map[State]int64{}
	var silent []sample
	for _, e := range edges {
		if byState[e.State]++; e.State == Quiet {
			silent = append(silent, sample{e.ID, e.Silent.Seconds()})
		}
	}
	for _, state := range States() {
		s.With("state", string(state)).Count("fleet_edges", byState[state], "Edges that this broker knows.")
	}
	collectVersions(s, edges)
	s.Count("fleet_unlisted_requests_total", t.Unlisted(), "Requests of edges that are not listed because the list is full.")
	putWorst(s, "fleet_edge_silent_seconds", "Time since the last request of the edges that have been quiet longest.", silent)
	for _, g := range gauges {
		g.collect(s, edges)
	}
	for _, c := range Sum(Triage(edges)).Causes {
		s.With("code", c.Code).With("level", string(c.Level)).Count("fleet_problem_edges", int64(c.Edges), "Edges that need attention, by their most urgent problem.")
	}
	s.Count("fleet_loss_reports_total", t.losses.Load(), "Reports that showed a new loss of messages.")
	collectLosses(s, edges)
	t.manager.Rollouts().collectStopped(s, edges)
	collectAbsences(s, edges)
}

// collectVersions counts the edges by the release that they last reported. Edges choose that text, so only the most
// common ones get a series.
func collectVersions(s metrics.Series, edges []Edge) {
	counts := map[string]int64{}
	for _, e := range edges {
		if e.isSummed() && !e.Revoked && e.State != Refused {
			counts[cmp.Or(e.Version, otherVersions)]++
		}
	}
	versions := slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(cmp.Compare(counts[b], counts[a]), cmp.Compare(a, b)) })
	for _, rare := range versions[min(len(versions), namedVersions):] {
		n := counts[rare]
		delete(counts, rare) // first, because it may be otherVersions itself
		counts[otherVersions] += n
	}
	for _, version := range slices.Sorted(maps.Keys(counts)) {
		s.With("version", version).Count("fleet_version_edges", counts[version], "Edges by the version in their last report; beyond the 20 most common, as `other`.")
	}
}

// collectAbsences names the latest absent edges, so that retired ones cannot hide a new outage.
func collectAbsences(s metrics.Series, edges []Edge) {
	absent := slices.DeleteFunc(slices.Clone(edges), func(e Edge) bool { return !e.State.IsAbsent() || e.Revoked })
	slices.SortStableFunc(absent, func(a, b Edge) int { return cmp.Compare(a.Silent, b.Silent) })
	for _, e := range absent[:min(len(absent), namedAbsences)] {
		s.With("edge", e.ID).With("state", string(e.State)).Put("fleet_edge_absent_seconds", e.Silent.Seconds(),
			"Time since the last request of each edge that is disconnected, stopped or quiet, for the latest 1,000.")
	}
}

// collectLosses writes the age of recent losses. Unlike a counter, it survives a restart or a fail-over, and
// shows a loss from before the first scrape.
func collectLosses(s metrics.Series, edges []Edge) {
	var losses []sample
	for _, e := range edges {
		if isShown(e.LossAge) {
			losses = append(losses, sample{e.ID, e.LossAge.Seconds()})
		}
	}
	slices.SortStableFunc(losses, func(a, b sample) int { return cmp.Compare(a.value, b.value) })
	putWorst(s, "fleet_edge_loss_age_seconds", "Time since an edge reported a new loss, for the latest of the last day.", losses[:min(len(losses), worstEdges)])
}

func (g gauge) collect(s metrics.Series, edges []Edge) {
	var samples []sample
	var total float64
	for _, e := range edges {
		if !e.isSummed() || g.value(e.Figures) == 0 {
			continue
		}
		value := g.value(e.Figures)
		samples = append(samples, sample{e.ID, value})
		if g.largest {
			total = max(total, value)
		} else {
			total += value
		}
	}
	s.Put("fleet_"+g.name, total, g.what+" of all edges, by their last reports.")
	putWorst(s, "fleet_edge_"+g.name, g.what+" of the worst edges, by their last reports.", samples)
}

func putWorst(s metrics.Series, name, help string, samples []sample) {
	slices.SortStableFunc(samples, func(a, b sample) int { return cmp.Compare(b.value, a.value) })
	for _, worst := range samples[:min(len(samples), worstEdges)] {
		s.With("edge", worst.edge).Put(name, worst.value, help)
	}
}
