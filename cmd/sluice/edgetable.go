package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/text/units"
)

// An edgeColumn is a column of 'edge list'.
type edgeColumn struct {
	title  string
	isWide bool // it needs --wide
	cell   func(*fleet.Assessment) string
}

// reported returns the cell for a figure of an edge's last report.
func reported(figure func(*fleet.Assessment) string) func(*fleet.Assessment) string {
	return func(e *fleet.Assessment) string {
		if e.Figures == nil {
			return ""
		}
		return figure(e)
	}
}

var edgeColumns = []edgeColumn{
	{"EDGE", false, func(e *fleet.Assessment) string { return e.ID }},
	{"STATE", false, func(e *fleet.Assessment) string { return string(e.State) }},
	{"LAST CONTACT", false, func(e *fleet.Assessment) string { return fleet.FormatAge(e.Silent) + " ago" }},
	{"ADDRESS", true, func(e *fleet.Assessment) string { return e.Address }},
	{"VERSION", false, reported(func(e *fleet.Assessment) string { return e.Version })},
	{"FORWARDING", true, reported(forwardingCell)},
	{"UNDELIVERED", false, reported(func(e *fleet.Assessment) string { return fmt.Sprint(e.Undelivered) })},
	{"OLDEST", true, reported(func(e *fleet.Assessment) string { return fleet.FormatAge(e.OldestAge) })},
	{"GAPS", true, reported(func(e *fleet.Assessment) string { return fmt.Sprint(e.Gaps) })},
	{"DEAD LETTERS", true, reported(func(e *fleet.Assessment) string { return fmt.Sprint(e.DeadLetters) })},
	{"REPORTED", true, reportedCell},
	{"CONFIG", false, func(e *fleet.Assessment) string { return e.ConfigLabel }},
	{"VOLUME", true, func(e *fleet.Assessment) string { return units.Size(e.Bytes) }},
	{"PROBLEM", false, func(e *fleet.Assessment) string { return problemCell(e.Problems) }},
}

// forwardingCell is empty for an absent edge, whose last report says nothing about the present.
func forwardingCell(e *fleet.Assessment) string {
	if e.State.IsAbsent() {
		return ""
	}
	return e.Forwarding
}

func reportedCell(e *fleet.Assessment) string {
	if e.Figures == nil {
		return "never"
	}
	return fleet.FormatAge(e.ReportAge) + " ago"
}

// An edgePrinter prints the list of edges for people.
type edgePrinter struct{ wide bool }

func (p edgePrinter) row(cell func(edgeColumn) string) (row []any) {
	for _, c := range edgeColumns {
		if p.wide || !c.isWide {
			row = append(row, cmp.Or(cell(c), "-"))
		}
	}
	return row
}

func (p edgePrinter) print(w io.Writer, edges []fleet.Assessment) error {
	if len(edges) == 0 {
		return printLine(w, "no edges")
	}
	rows := [][]any{p.row(func(c edgeColumn) string { return c.title })}
	fixes, explained, count := [][]any{{"PROBLEM", "WHAT TO DO"}}, map[string]bool{}, map[fleet.State]int{}
	for _, e := range edges {
		count[e.State]++
		rows = append(rows, p.row(func(c edgeColumn) string { return c.cell(&e) }))
		for i, problem := range e.Problems {
			// A command for this very edge is shown even if another problem comes first.
			// Other commands are shown for the first edge with their problem.
			kind := problem.Code + strings.ReplaceAll(problem.Fix, " "+e.ID+"'", "")
			if problem.IsSpecific() {
				kind = problem.Fix
			}
			isMain := i == 0 && e.NeedsAttention()
			if (isMain || problem.IsSpecific()) && !explained[kind] {
				explained[kind] = true
				fixes = append(fixes, []any{problem.Code, problem.Fix})
			}
		}
	}
	return errors.Join(table(w, rows), printLine(w, "%s", stateSummary(count)), furtherTable(w, refusedRows(edges)), furtherTable(w, fixes))
}

// stateSummary returns the line below the list. Scripts may rely on its first three counts.
func stateSummary(count map[fleet.State]int) string {
	summary := fmt.Sprintf("%d online, %d unreported, %d quiet", count[fleet.Online], count[fleet.Unreported], count[fleet.Quiet])
	for _, state := range []fleet.State{fleet.Disconnected, fleet.Stopped} {
		if count[state] > 0 {
			summary += fmt.Sprintf(", %d %s", count[state], state)
		}
	}
	return summary
}

func refusedRows(edges []fleet.Assessment) [][]any {
	rows := [][]any{{"REFUSED", "FINGERPRINT", "ADDRESS", "LAST ATTEMPT", "REASON", "TO LET IT IN"}}
	for _, e := range edges {
		for _, h := range e.RefusedHosts() {
			rows = append(rows, []any{e.ID, h.Fingerprint, h.Address, fleet.FormatAge(h.Age) + " ago", h.Reason, h.Command})
		}
	}
	return rows
}

// problemCell returns the first problem in words, and the codes of all.
func problemCell(problems []fleet.Problem) string {
	if len(problems) == 0 {
		return "-"
	}
	var codes []string
	for _, p := range problems {
		codes = append(codes, p.Code)
	}
	return fmt.Sprintf("%s [%s]", problems[0].Reason, strings.Join(codes, ", "))
}
