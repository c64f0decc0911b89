package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/upstream/lanes"
)

const replayRoute = "/v1/upstreams/replay"

func newUpstreamReplay() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "replay UPSTREAM --since TIME",
		Short: "Forward stored messages to an upstream again",
		Long: `Forward the messages stored since TIME to an upstream again, in order, if the spool still has them. With --until,
--origin or --unchanged, the period is that in which they were born at their site, and at a core all broker groups replay it.
A replay continues after a restart. To replay messages that went to a failover upstream, name the preferred upstream.

A PostgreSQL table gets only the rows that it lacks, also when an edge replays through its core, and takes new messages
meanwhile. Any other destination, a core's consumers too, gets repeats with the same ids, and its new messages wait
until the replay is done.`,
		Example: "  sluice upstream replay core --since 2h\n" +
			"  sluice upstream replay db --origin shop-1 --topic sales --since 2026-03-01 --until 2026-03-02 -c core.yaml\n" +
			"  sluice upstream replay core --edge shop-1 --since 3h --until 2h --unchanged -c core.yaml",
		Args: cobra.ExactArgs(1),
	}
	var order lanes.Order
	ctl, asJSON, chosen := addControlFlags(cmd), addJSONFlag(cmd), addSelectionFlags(cmd)
	cmd.Flags().StringVar(&order.Topic, "topic", "", "only the local topics that match this pattern")
	cmd.Flags().BoolVar(&order.Unchanged, "unchanged", false, "send the readings that on_change has kept local, and no others")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		order.Upstream = args[0]
		if chosen.since.text == "" {
			return usagef("--since is required, for example --since 2h")
		}
		if order.Selection, err = chosen.selection(cmd); err != nil {
			return err
		}
		var outcome lanes.Outcome
		if selects(cmd) && ctl.atCore(cmd.Context()) {
			outcome, err = replayAtCore(ctl, order)
		} else {
			err = ctl.call(cmd.Context(), http.MethodPost, replayRoute, order, &outcome)
		}
		if err != nil && outcome.Messages == 0 {
			return err
		}
		text := "%s will be sent to %s again; 'sluice upstream drain %[2]s' waits for them"
		if outcome.Messages == 0 && selects(cmd) {
			text = "%s for %s: none that is stored and forwarded has that origin, topic and period"
		} else if outcome.Table {
			text = "%s will be compared with %s, which gets the rows that it lacks; 'sluice upstream drain %[2]s' waits for that"
		}
		return errors.Join(err, printOutcome(cmd, *asJSON, upstreamOutcome{args[0], outcome.Messages}, text, messageCount(outcome.Messages), args[0]))
	}
	return cmd
}

// replayAtCore orders a replay at each broker group that has such a route, and sums their outcomes.
func replayAtCore(ctl *controlFlags, order lanes.Order) (sum lanes.Outcome, _ error) {
	if order.Unchanged {
		return sum, usagef("only an edge has unchanged readings; name it with --edge ID")
	}
	unrouted := errors.New("the core has no routes; name an edge with --edge ID")
	accepted := false
	err := ctl.withCore(func(ctx context.Context, c *client.Client) error {
		return callBrokers(ctx, c, replayRoute, order, func(outcome lanes.Outcome, err error) error {
			if refusal, ok := errors.AsType[*control.Error](err); ok && refusal.Status == http.StatusBadRequest {
				unrouted = err
				return nil
			}
			sum = lanes.Outcome{Messages: sum.Messages + outcome.Messages, Table: outcome.Table}
			accepted = true
			return err
		})
	})
	if err == nil && !accepted {
		return sum, usageError{unrouted}
	}
	return sum, err
}

func newUpstreamDismiss(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dismiss UPSTREAM",
		Short: "Accept the possible losses that the status reports for an upstream",
		Long: `Accept the possible losses that the status reports for an upstream, so that 'sluice status --check' passes
again. The ranges stay listed. If the spool still has the messages, 'sluice upstream replay' repairs the loss instead.`,
		Example: "  sluice upstream dismiss core",
		Args:    cobra.ExactArgs(1),
	}
	ctl, asJSON, user := addControlFlags(cmd), addJSONFlag(cmd), addYesFlag(cmd, s)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := user.confirm(fmt.Sprintf("Accept the possible loss of messages at upstream %s without a replay?", args[0])); err != nil {
			return err
		}
		n, err := orderLanes(cmd.Context(), ctl, "dismiss", lanes.Order{Upstream: args[0]})
		if err != nil {
			return err
		}
		return printOutcome(cmd, *asJSON, upstreamOutcome{args[0], n}, "dismissed the possible loss of %s at %s", messageCount(n), args[0])
	}
	return cmd
}
