package main

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	ledger "github.com/sluicemq/sluice/sidecar/streams"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/offline"
)

func newSpoolForget(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "forget DIR UPSTREAM",
		Short: "Stop retaining messages for an upstream that is no longer configured",
		Long: `Delete an upstream's positions from a stopped sidecar's store. Its backlog is no longer retained, and is recorded
as a gap. If you configure an upstream with the same name later, it starts at the oldest stored message.`,
		Example: "  sluice spool forget sluice-data/sidecar old-core",
		Args:    cobra.ExactArgs(2),
	}
	asJSON, user := addJSONFlag(cmd), addYesFlag(cmd, s)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := withStore(args[0], func(*offline.Store) error { return nil }); err != nil { // spool.Open would create one
			return err
		}
		if err := user.confirm(fmt.Sprintf("Forget upstream %s in %s? Its backlog will never be forwarded.", args[1], args[0])); err != nil {
			return err
		}
		if err := detachReplica(args[0], cmd.ErrOrStderr()); err != nil {
			return err
		}
		store, err := spool.Open(spool.Options{Dir: args[0], KeepUnread: true, MaxAge: noAge})
		if err != nil {
			return err
		}
		forgotten, waiting, err := ledger.Forget(store, args[0], args[1])
		if err := cmp.Or(err, stopStore(cmd.Context(), store)); err != nil {
			return err
		}
		if forgotten == 0 {
			return fmt.Errorf("no position of upstream %q in %s", args[1], args[0])
		}
		return printOutcome(cmd, *asJSON, struct {
			upstreamOutcome
			Positions int `json:"positions"`
		}{upstreamOutcome{args[1], waiting}, forgotten}, "forgot %d positions of %s; %d messages had not been forwarded to it", forgotten, args[1], waiting)
	}
	return cmd
}
