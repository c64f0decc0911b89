package fleet

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/text/units"
)

const (
	// incidentShown is how long a loss or a refused clone stays a problem of its edge.
	incidentShown = 24 * time.Hour
	// lossUrgent is how long a loss comes before all other problems, and its alert fires.
	lossUrgent = time.Hour
	// oldBacklog is the age from which a backlog is a problem.
	oldBacklog = time.Hour
)

// A Problem is one reason to look at an edge.
type Problem struct {
	Code   string `json:"code"`
	Level  Level  `json:"level"`
	Reason string `json:"reason"`
	Fix    string `json:"fix"`
}

// with returns the problem with a formatted detail after its reason.
func (p Problem) with(format string, args ...any) Problem {
	p.Reason += fmt.Sprintf(format, args...)
	return p
}

// IsSpecific reports whether the fix is written for one edge.
func (p Problem) IsSpecific() bool { return p.Code == codeDenied || p.Code == codeIDConflict }

// rank is lower for a more urgent problem.
func (p Problem) rank() int {
	index, known := reasonIndex[p.Code]
	if !known {
		index = len(reasons)
	}
	return slices.Index(levels, p.Level)*(len(reasons)+1) + index
}

func byRank(a, b Problem) int { return cmp.Compare(a.rank(), b.rank()) }

// An Assessment is an edge with its problems. The first one is the reason for its place in a list.
type Assessment struct {
	Edge
	Problems []Problem `json:"problems,omitempty"`
	// ConfigLabel is the version of its overlay, or a few words on why it has none.
	ConfigLabel string `json:"config_label"`
}

// NeedsAttention reports whether the edge has a problem other than a notice.
func (a *Assessment) NeedsAttention() bool {
	return len(a.Problems) > 0 && a.Problems[0].Level != Notice
}

// Triage assesses edges that are sorted by id, and puts those that need attention first: by their most urgent
// problem, then by their undelivered messages. The console, 'sluice edge list' and the metrics all use it.
func Triage(edges []Edge) []Assessment {
	urgent, others := make([]Assessment, 0, len(edges)), []Assessment{}
	for _, e := range edges {
		if a := (Assessment{e, e.problems(), e.configLabel()}); a.NeedsAttention() {
			urgent = append(urgent, a)
		} else {
			others = append(others, a)
		}
	}
	slices.SortFunc(urgent, func(a, b Assessment) int {
		return cmp.Or(byRank(a.Problems[0], b.Problems[0]), cmp.Compare(b.undelivered(), a.undelivered()), byID(a.Edge, b.Edge))
	})
	return append(urgent, others...)
}

func (e *Edge) undelivered() int64 {
	if e.Figures == nil {
		return 0
	}
	return e.Undelivered
}

// problems returns the problems of an edge, the most urgent first. Those that an edge has reported before it
// became absent or was revoked come last.
func (e *Edge) problems() []Problem {
	found, gone := e.observed(), e.Revoked || e.State.IsAbsent() && !e.awaitsBudget()
	if e.isSummed() && !gone {
		found = append(found, e.Figures.problems()...)
	}
	slices.SortStableFunc(found, byRank)
	if e.Figures != nil && gone {
		for _, p := range e.Figures.problems() {
			found = append(found, p.with(" (as last reported)"))
		}
	}
	for i := range found {
		found[i].Fix = e.remedy(found[i].Fix)
	}
	return found
}

// awaitsBudget reports whether the edge has disconnected itself until the next day, as its last report says.
func (e *Edge) awaitsBudget() bool {
	return e.State == Disconnected && e.Figures != nil && e.BudgetLow && slices.Contains(e.Codes(), codeBudgetUsed)
}

// absence returns the problem that says why the edge is not there, if there is one.
func (e *Edge) absence() []Problem {
	silent := FormatAge(e.Silent)
	switch {
	case e.Revoked:
		return []Problem{reasonFor(codeRevoked)}
	case e.State == Quiet && e.CleanStop:
		return []Problem{reasonFor(codeQuiet).with(" for %s, since it was shut down", silent)}
	case e.State == Quiet:
		return []Problem{reasonFor(codeQuiet).with(" for %s", silent)}
	case e.State == Stopped:
		return []Problem{reasonFor(codeStopped).with(" %s ago", silent)}
	case e.State == Disconnected && !e.awaitsBudget():
		return []Problem{reasonFor(codeDisconnected).with("; last contact %s ago", silent)}
	}
	return nil
}

// isShown reports whether there was an incident, and it is recent.
func isShown(age time.Duration) bool { return age > 0 && age < incidentShown }

// observed returns the problems that the broker has found itself.
func (e *Edge) observed() (found []Problem) {
	if isShown(e.LossAge) {
		loss := reasonFor(codeNewLoss).with(", reported %s ago", FormatAge(e.LossAge))
		if e.LossAge >= lossUrgent {
			loss.Level = Warning
		}
		found = append(found, loss)
	}
	if e.Denial != nil {
		denied := reasonFor(codeDenied)
		denied.Reason, denied.Fix = "Has no right to "+e.Denial.What, e.Denial.Fix
		found = append(found, denied)
	}
	if e.Limited && e.Rights != nil {
		found = append(found, reasonFor(codeLimited).with(" of %s/s", units.Size(e.Rights.Rate)))
	}
	if e.MissedCommands > 0 {
		found = append(found, reasonFor(codeMissed).with(": %d", e.MissedCommands))
	}
	found = append(found, e.absence()...)
	if isShown(e.CloneAge) {
		found = append(found, reasonFor(codeCloneRefused).with(" %s ago", FormatAge(e.CloneAge)))
	}
	if isShown(e.TurnAge) {
		found = append(found, reasonFor(codeClonesInTurn).with(", last %s ago", FormatAge(e.TurnAge)))
	} else if isShown(e.RollbackAge) {
		found = append(found, reasonFor(codeRolledBack).with(", noticed %s ago", FormatAge(e.RollbackAge)))
	}
	if e.hasRefused(enroll.CauseToken) || e.hasRefused(enroll.CauseReturned) {
		found = append(found, reasonFor(codeJoinRefused))
	}
	if e.hasRefused(enroll.CauseReplaced) {
		found = append(found, reasonFor(codeHostReplaced))
	}
	found = append(found, e.configProblems()...)
	if e.Awaited {
		found = append(found, reasonFor(codeAwaited))
	}
	if e.RejectedUser != "" {
		conflict := reasonFor(codeIDConflict).with(": %q, not %q", e.RejectedUser, e.User)
		conflict.Fix = strings.Replace(conflict.Fix, "edge forget", "edge forget "+e.ID, 1)
		found = append(found, conflict)
	}
	return found
}

// Codes returns the codes of the reported problems, the worst first.
func (f *Figures) Codes() []string { return strings.Fields(f.Problem + " " + f.OtherProblems) }

// problems returns the problems that a report names or that its figures show, the most urgent first.
func (f *Figures) problems() (found []Problem) {
	if f.TooOld {
		found = append(found, reasonFor(codeTooOld))
	}
	for _, code := range f.Codes() {
		p := reasonFor(code)
		if code == codeClockWrong && f.ClockAhead != 0 {
			p = p.with(": %s", strings.TrimSuffix(FormatSkew(f.ClockAhead), " of"))
		}
		switch {
		case f.Status == "ok":
			p.Level = Notice
		case code == f.Problem && (f.Status == "refusing" || f.Status == "stuck"):
			p.Level = Failing
		}
		found = append(found, p)
	}
	// A report has space for only a few codes, and a saved one may have none.
	explained := slices.ContainsFunc(found, func(p Problem) bool { return p.Level == Failing || p.Code == codeUpstreamFull })
	if !explained && slices.Contains([]string{"offline", "stalled", "disk-full"}, f.Forwarding) {
		found = append(found, reasonFor(codeHalted).with(": %s", f.Forwarding))
	}
	if f.Status == "" && f.DeadLetters > 0 {
		found = append(found, reasonFor(codeDeadLetters))
	}
	if f.Backlog > 0 && f.OldestAge > oldBacklog {
		found = append(found, reasonFor(codeOldBacklog).with(": messages have waited %s", FormatAge(f.OldestAge)))
	}
	if f.BudgetLow && !slices.Contains(f.Codes(), codeBudgetUsed) {
		found = append(found, reasonFor(codeBudgetLow))
	}
	slices.SortStableFunc(found, byRank)
	return found
}

// FormatAge returns a duration in its two largest units.
func FormatAge(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= day:
		return fmt.Sprintf("%dd%dh", d/day, d%day/time.Hour)
	case d >= time.Hour:
		return fmt.Sprintf("%dh%dm", d/time.Hour, d%time.Hour/time.Minute)
	}
	return d.Truncate(time.Second).String()
}
