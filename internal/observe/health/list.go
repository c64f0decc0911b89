package health

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/sluicemq/sluice/internal/observe/metrics"
)

const (
	// maxListed keeps ten thousand routes with one fault from filling a screen or a response.
	maxListed = 12
	// maxAlike is the number of problems of one kind that get a line each.
	maxAlike  = 3
	textWidth = 78
)

// A List has the problems of a role or of a process. All rules about status and probes are its methods.
type List []Problem

// Gather returns a new list with the problems of parts in their order, except that leftovers come last.
func Gather(parts ...Part) List {
	var current, leftovers List
	for _, part := range parts {
		for _, p := range part.Problems() {
			if p.Leftover {
				leftovers = append(leftovers, p)
			} else {
				current = append(current, p)
			}
		}
	}
	return append(current, leftovers...)
}

// Problems implements Part.
func (l List) Problems() []Problem { return l }

// Addf appends a problem.
func (l *List) Addf(k Kind, subject, format string, args ...any) {
	*l = append(*l, k.Problemf(subject, format, args...))
}

// Has reports whether there is a problem of a kind.
func (l List) Has(k Kind) bool {
	return slices.ContainsFunc(l, func(p Problem) bool { return p.Code == k.Code })
}

// Of returns the problems of a role that is not the main one, for the list of its process.
func (l List) Of(role string) (named List) {
	for _, p := range l {
		if p.Kind != Standby {
			p.Role = role
			named = append(named, p)
		}
	}
	return named
}

// statuses are the values of a status, from the best to the worst.
var statuses = []string{"ok", "standby", "degraded", "refusing", "stuck"}

// rank returns the index of the status that a problem causes.
func (p Problem) rank() int {
	switch {
	case p.Severity == Notice:
		return 0
	case p.Code == Standby.Code:
		return 1
	case p.Severity == Degraded, p.Severity == Refusing && p.Role != "":
		return 2
	case p.Severity == Refusing:
		return 3
	}
	return 4
}

// Summarize sorts the list: the problems that have a line come first, and among them the worst. It returns the status,
// the first line, and a bounded number of lines.
func (l List) Summarize() (status, reason string, lines []string) {
	if len(l) == 0 {
		return statuses[0], "", []string{}
	}
	slices.SortStableFunc(l, func(a, b Problem) int { return cmp.Compare(b.rank(), a.rank()) })
	shown := l.fold()
	for _, p := range l[:min(shown, maxListed)] {
		lines = append(lines, p.Line())
	}
	if more := shown - maxListed; more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more", more))
	}
	return statuses[l[0].rank()], lines[0], lines
}

// fold lets the first of many problems of one kind stand for the others, and moves those to the end. It returns how many
// are before them.
func (l List) fold() (shown int) {
	type group struct {
		Kind
		role string
	}
	counts := map[group]int{}
	for _, p := range l {
		counts[group{p.Kind, p.Role}] += 1 + p.Unlisted
	}
	var folded List
	represented := map[group]bool{}
	for _, p := range l {
		g := group{p.Kind, p.Role}
		p.Alike = 0
		if represented[g] {
			folded = append(folded, p)
			continue
		}
		if counts[g] > maxAlike {
			p.Alike, represented[g] = counts[g]-1, true
		}
		l[shown] = p
		shown++
	}
	copy(l[shown:], folded)
	return shown
}

// Progressing returns why the process should be restarted, or nil.
func (l List) Progressing() error { return l.find(func(p Problem) bool { return p.Severity == Stuck }) }

// Ready returns why the main role cannot do its job, or nil.
func (l List) Ready() error {
	return cmp.Or(
		l.find(func(p Problem) bool { return p.Role == "" && p.Severity == Stuck }),
		l.find(func(p Problem) bool { return p.Role == "" && p.Severity == Refusing }))
}

// Failure returns the first Problem.Failure with its reason, or nil.
func (l List) Failure() error {
	if i := slices.IndexFunc(l, func(p Problem) bool { return p.Failure != "" }); i >= 0 {
		return failure{l[i]}
	}
	return nil
}

func (l List) find(chosen func(Problem) bool) error {
	if i := slices.IndexFunc(l, chosen); i >= 0 {
		return errors.New(l[i].Line())
	}
	return nil
}

// MarshalJSON writes the first problems of each code.
func (l List) MarshalJSON() ([]byte, error) {
	listed, count := []Problem{}, map[string]int{}
	for _, p := range l {
		count[p.Code]++
		if count[p.Code] <= maxListed {
			listed = append(listed, p)
		}
	}
	return json.Marshal(listed)
}

// Collect writes the results of the probes, and one series for each code that has problems.
func (l List) Collect(s metrics.Series) {
	s.Probes(l.Progressing() == nil, l.Ready() == nil)
	count := map[Kind]int64{}
	for _, p := range l {
		count[Kind{Code: p.Code, Severity: p.Severity}] += int64(1 + p.Unlisted)
	}
	for k, n := range count {
		s.With("code", k.Code).With("severity", k.Severity.String()).Count("problems", n, "Current problems by their code. A code without any has no series.")
	}
}

// Render returns the lines from Summarize for a terminal: each sentence, its fix unless that was shown, and its
// detail. The list is empty if the lines come from an older release.
func (l List) Render(lines []string) string {
	listed := make(List, len(lines))
	for i, line := range lines {
		listed[i] = l.At(i, line)
	}
	return listed.render()
}

// RenderAll is Render with a line for each problem.
func (l List) RenderAll() string {
	all := slices.Clone(l)
	for i := range all {
		all[i].Alike = 0
	}
	return all.render()
}

func (l List) render() string {
	var out strings.Builder
	shown := map[Kind]bool{Standby: true}
	for _, p := range l {
		explained := p.Explain()
		wrap(&out, "       !", explained.Sentence)
		if p.Code != "" && !shown[p.Kind] {
			shown[p.Kind] = true
			wrap(&out, "        ", "["+p.Code+"] "+p.Fix)
		}
		if p.Command != "" { // on one line, so that it can be pasted
			words := strings.FieldsFunc(p.Command, func(r rune) bool { return !unicode.IsPrint(r) })
			out.WriteString("           " + strings.Join(words, " ") + "\n")
		}
		if explained.Detail != "" {
			wrap(&out, "        ", "Detail: "+explained.Detail)
		}
	}
	return out.String()
}

// wrap writes a text, which may be a peer's and must not steer the terminal.
func wrap(out *strings.Builder, line, text string) {
	for i, word := range strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }) {
		if i > 0 && len(line)+len(word) >= textWidth {
			out.WriteString(line + "\n")
			line = "        "
		}
		line += " " + word
	}
	out.WriteString(line + "\n")
}
