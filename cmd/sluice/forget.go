package main

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/offline"
	ledger "github.com/sluicemq/sluice/upstream/streams"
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
		var lost loss
		err := withStore(args[0], func(store *offline.Store) error { // spool.Open would create one
			lost.messages, lost.err = countBacklog(store, args[1])
			return nil
		})
		if err != nil {
			return err
		}
		question := fmt.Sprintf("Forget upstream %s in %s? Its backlog will never be forwarded.", args[1], args[0])
		if err := user.confirmLoss(question, func() loss { return lost }); err != nil {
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

// countBacklog returns how many messages of a stopped store wait for an upstream.
func countBacklog(store *offline.Store, upstream string) (n int64, err error) {
	if store.Crashed() { // its queues may lack the newest messages
		return 0, errors.New("the store was not shut down cleanly; run 'sluice spool repair --apply' first")
	}
	cursors, err := store.Cursors()
	if err != nil {
		return 0, err
	}
	queues, err := store.Queues()
	if err != nil {
		return 0, err
	}
	positions := map[string]int64{}
	for _, c := range cursors {
		if c.Name == upstream {
			positions[offline.QueueName(c.Topic, c.Queue)] = c.Offset
		}
	}
	for _, q := range queues {
		if offset, ok := positions[q.Name()]; ok {
			n += max(q.Max()-max(offset, q.Min()), 0)
		}
	}
	return n, nil
}
