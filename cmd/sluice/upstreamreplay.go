package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/sidecar/lanes"
)

func newUpstreamReplay() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "replay UPSTREAM --since TIME",
		Short: "Send messages that the spool still has to an upstream again",
		Long: `Send the messages that were stored since a time to an upstream again, in order, as far as the spool still
has them. The upstream gets duplicates of those that it has kept, with the same unique keys.
New messages wait behind the replay, as behind any backlog.
Only the lanes that prefer the upstream are replayed: for failover traffic, name the lane's preferred upstream.`,
		Example: "  sluice upstream replay core --since 2h\n  sluice upstream replay core --since 2026-03-01T08:00:00Z --topic 'orders*'",
		Args:    cobra.ExactArgs(1),
	}
	ctl := addControlFlags(cmd)
	since := cmd.Flags().String("since", "", "a time (RFC 3339, or local as '2006-01-02 15:04'), or how long ago, such as 90m or 2d")
	topic := cmd.Flags().String("topic", "", "only the local topics that match this pattern")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		from, err := parseSince(*since, time.Now())
		if err != nil {
			return err
		}
		n, err := orderLanes(cmd.Context(), ctl, "replay", lanes.Order{Upstream: args[0], Since: from, Topic: *topic})
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s will be sent to %s again; 'sluice upstream drain %[2]s' waits for them\n", messageCount(n), args[0])
		return err
	}
	return cmd
}

// parseSince returns the past time that text names.
func parseSince(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, usagef("say from when to replay, for example with --since 2h")
	}
	if ago, err := configs.ParseDuration(text); err == nil && ago > 0 {
		return now.Add(-time.Duration(ago)), nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02 15:04:05Z07:00", time.DateTime, "2006-01-02T15:04:05", "2006-01-02 15:04", "2006-01-02T15:04", time.DateOnly} {
		if at, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			if at.After(now) {
				return time.Time{}, usagef("--since %s is in the future", at.Format(time.RFC3339))
			}
			return at, nil
		}
	}
	return time.Time{}, usagef("--since %q: want a time such as 2026-03-01T08:00:00Z, or a duration such as 2h", text)
}

func newUpstreamDismiss() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dismiss UPSTREAM",
		Short: "Accept the possible losses that the status reports for an upstream",
		Long: `Accept the possible losses that the status reports for an upstream, so that 'sluice status --check' passes
again. The ranges stay listed. If the spool still has the messages, 'sluice upstream replay' repairs the loss instead.`,
		Example: "  sluice upstream dismiss core",
		Args:    cobra.ExactArgs(1),
	}
	ctl := addControlFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		n, err := orderLanes(cmd.Context(), ctl, "dismiss", lanes.Order{Upstream: args[0]})
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "dismissed the possible loss of %s at %s\n", messageCount(n), args[0])
		return err
	}
	return cmd
}
