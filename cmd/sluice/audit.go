package main

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
)

func newAudit(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "List who has changed users, rights, tokens, edges and roll-outs",
		Long: `List the audit logs of all masters and name servers, the oldest change first. A change that was made at several servers
is listed for each. If a server fails, the entries of the others are printed and the exit code is 1.`,
		Example: "  sluice audit -c core.yaml\n  sluice audit --since 24h --json -c core.yaml",
		Args:    cobra.NoArgs,
	}
	scope := addClusterScope(cmd, s)
	scope.addServerFlag()
	scope.selection.NameServers = true // a revocation may reach the masters only through them
	since := addPositionFlag(cmd, "since", "first", "only changes made since "+timeForms)
	cmd.RunE = scope.runE(func(ctx context.Context, a *clusteradmin.Admin, _ []string) error {
		entries, err := a.Audit(ctx)
		entries = slices.DeleteFunc(entries, func(e clusteradmin.AuditEntry) bool { return e.Time.UnixMilli() < since.UnixMilli() })
		return printResults(scope, entries, err, renderAudit)
	})
	return cmd
}

func renderAudit(w io.Writer, entries []clusteradmin.AuditEntry) error {
	rows := [][]any{{"TIME", "SERVER", "USER", "FROM", "ACTION", "OBJECT", "DETAIL"}}
	var notes [][]any
	for _, e := range entries {
		if e.Truncated {
			notes = append(notes, []any{"truncated: " + e.Server + " has dropped its entries from before " + e.Time.Format(time.RFC3339)})
		}
		rows = append(rows, []any{
			e.Time.Format(time.RFC3339), e.Server, cmp.Or(e.User, "-"), cmp.Or(e.From, "-"), e.Action, e.Object, cmp.Or(e.Detail, "-"),
		})
	}
	return table(w, append(rows, notes...))
}
