package main

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/text/units"
)

// renderReplica returns a replica's status as lines of text.
func renderReplica(s *replica.Status) string {
	var out strings.Builder
	line := func(label, format string, args ...any) {
		fmt.Fprintf(&out, "%-8s %s\n", label, printable(fmt.Sprintf(format, args...)))
	}
	role := string(s.Role)
	switch s.Configured {
	case s.Role:
	case replica.Auto:
		role += " (auto)"
	default:
		role += " (configured as " + string(s.Configured) + ")"
	}
	line("Replica", "%s, %s, term %d", role, s.State, s.Term)
	line("Group", "%s, id %d, at %s", s.Group, s.ID, s.Address)
	line("Log", "%d to %d, committed to %d, epoch %d", s.Start, s.End, s.Committed, s.Epoch)
	switch {
	case s.Role == replica.Slave:
		line("Master", "%s", cmp.Or(s.Master, "not connected"))
		line("In sync", "%s, lag %s", yesNo(s.InSync), units.Size(s.LagBytes))
		line("Promote", "%s", promotion(s))
	case s.Async:
		line("In sync", "only the master (ack: async), lag %s", units.Size(s.LagBytes))
	default:
		line("In sync", "%d (at least %d), lag %s", s.InSyncReplicas, s.MinInSync, units.Size(s.LagBytes))
	}
	if c := s.Controllers; c != nil {
		line("Voters", "%d of %d controllers connected; Raft leader: %s", c.Connected, c.Configured, cmp.Or(c.Leader, "none"))
	}
	if s.Problem != "" {
		line("Problem", "%s", s.Problem)
	}
	for _, warning := range s.Warnings {
		line("Warning", "%s", warning)
	}
	rows := [][]any{{"SLAVE", "ADDRESS", "CONNECTED", "IN SYNC", "LAG", "PROBLEM"}}
	for _, slave := range s.Slaves {
		name := strconv.FormatInt(slave.ID, 10)
		if slave.Apache {
			name = "apache"
		}
		rows = append(rows, []any{name, printable(slave.Address), yesNo(slave.Connected), yesNo(slave.InSync),
			units.Size(slave.LagBytes), cell(slave.Problem)})
	}
	_ = furtherTable(&out, rows) // a strings.Builder does not fail
	return out.String()
}

func promotion(s *replica.Status) string {
	switch auto := s.Configured == replica.Auto; {
	case auto && s.Promotable:
		return "automatic if the master fails: it is in the in-sync set"
	case auto:
		return "only with --force, while the group has no master: it is not in the in-sync set"
	case s.Promotable:
		return "possible: it had every committed message at its last contact with the master"
	}
	return "only by a hand-over from the master, or with --force: it may lack acknowledged messages"
}

func yesNo(value bool) string {
	if value {
		return "yes"
	}
	return "no"
}
