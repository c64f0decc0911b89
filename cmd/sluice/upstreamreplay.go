package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/upstream/lanes"
)

func newUpstreamReplay() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "replay UPSTREAM --since TIME",
		Short: "Forward stored messages to an upstream again",
		Long: `Forward the messages stored since TIME to an upstream again, in order, if the spool still has them. Messages that
the upstream already has become duplicates with the same unique keys. New messages wait until the replay is done.
To replay messages that went to a failover upstream, name the preferred upstream.`,
		Example: "  sluice upstream replay core --since 2h\n  sluice upstream replay core --since 2026-03-01T08:00:00Z --topic 'orders*'",
		Args:    cobra.ExactArgs(1),
	}
	ctl, asJSON := addControlFlags(cmd), addJSONFlag(cmd)
	since := addPositionFlag(cmd, "since", "", "start at "+timeForms)
	topic := cmd.Flags().String("topic", "", "only the local topics that match this pattern")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		from, err := replayStart(since)
		if err != nil {
			return err
		}
		n, err := orderLanes(cmd.Context(), ctl, "replay", lanes.Order{Upstream: args[0], Since: from, Topic: *topic})
		if err != nil {
			return err
		}
		return printOutcome(cmd, *asJSON, upstreamOutcome{args[0], n},
			"%s will be sent to %s again; 'sluice upstream drain %[2]s' waits for them", messageCount(n), args[0])
	}
	return cmd
}

// replayStart returns the past time that --since names.
func replayStart(since *positionFlag) (time.Time, error) {
	at := time.UnixMilli(since.UnixMilli())
	switch {
	case since.text == "":
		return at, usagef("--since is required, for example --since 2h")
	case since.isZero() || since.UnixMilli() >= time.Now().UnixMilli():
		return at, usagef("--since %s is not in the past", since.text)
	}
	return at, nil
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
