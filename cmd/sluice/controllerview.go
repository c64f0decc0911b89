package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/election"
)

// renderController returns the voters and the groups as text.
func renderController(s *controller.Status) string {
	if s.State == controller.Uninitialized {
		return renderVoters(s) // it has no records, so it would call every group masterless
	}
	return renderVoters(s) + renderGroups(s.Groups)
}

// controllerSummary returns the controller's state in one line.
func controllerSummary(s *controller.Status) string {
	return printable(fmt.Sprintf("%s, %s; Raft leader: %s; %d of %d voters reachable", s.ID, s.State, cmp.Or(s.Leader, "none"), s.ReachableVoters(), len(s.Voters)))
}

func renderVoters(s *controller.Status) string {
	var out strings.Builder
	fmt.Fprintf(&out, "Voter    %s\n", controllerSummary(s))
	if s.Problem != "" {
		fmt.Fprintf(&out, "Problem  %s\n", printable(s.Problem))
	}
	rows := [][]any{{"VOTER", "PEER ADDRESS", "ADMIN ADDRESS", "LEADER", "REACHABLE", "PROBLEM"}}
	for _, v := range s.Voters {
		rows = append(rows, []any{cell(v.ID), cell(v.Address), cell(v.AdminAddress), yesNo(v.Leader), yesNo(v.Reachable), cell(v.Problem)})
	}
	out.WriteString("\n")
	_ = table(&out, rows) // a strings.Builder does not fail
	return out.String()
}

func renderGroups(groups []election.GroupStatus) string {
	if len(groups) == 0 {
		return "\nNo replica with the role auto has connected.\n"
	}
	var out, problems strings.Builder
	rows := [][]any{{"GROUP", "TERM", "REPLICA", "ADDRESS", "ROLE", "ALIVE", "IN SYNC", "LOG END"}}
	for _, g := range groups {
		for _, r := range g.Replicas {
			role, end := "slave", "-"
			if r.Master {
				role = "master"
			}
			if r.Alive {
				end = fmt.Sprint(r.End)
			}
			rows = append(rows, []any{cell(g.Group), g.Term, r.ID, cell(r.Address), role, yesNo(r.Alive), yesNo(r.InSync), end})
		}
		if g.Problem != "" {
			fmt.Fprintf(&problems, "\n%s has no master: %s\n", cell(g.Group), cell(g.Problem))
		}
	}
	out.WriteString("\n")
	_ = table(&out, rows) // a strings.Builder does not fail
	return out.String() + problems.String()
}

// cell returns text from another host for a table.
func cell(text string) string { return cmp.Or(printable(text), "-") }
