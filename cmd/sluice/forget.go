package main

import (
	"fmt"

	"github.com/spf13/cobra"

	ledger "github.com/sluicemq/sluice/sidecar/streams"
	"github.com/sluicemq/sluice/spool"
)

func newSpoolForget() *cobra.Command {
	return &cobra.Command{
		Use:   "forget DIR UPSTREAM",
		Short: "Drop the positions of an upstream that is no longer configured",
		Long: `Drop the positions of an upstream in a stopped sidecar's store. What that upstream has not taken is then
no longer kept for it, and is recorded as a gap. An upstream that is configured again under the same name
begins with the oldest message that is still there.`,
		Example: "  sluice spool forget sluice-data/sidecar old-core",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := detachReplica(args[0], cmd.ErrOrStderr()); err != nil {
				return err
			}
			store, err := spool.Open(spool.Options{Dir: args[0], KeepUnread: true})
			if err != nil {
				return err
			}
			forgotten, waiting, err := ledger.Forget(store, args[0], args[1])
			if stopErr := stopStore(cmd.Context(), store); err == nil {
				err = stopErr
			}
			if err != nil {
				return err
			}
			if forgotten == 0 {
				return fmt.Errorf("no position of upstream %q in %s", args[1], args[0])
			}
			fmt.Fprintf(cmd.OutOrStdout(), "forgot %d positions of %s; %d messages had not been forwarded to it\n", forgotten, args[1], waiting)
			return nil
		},
	}
}
