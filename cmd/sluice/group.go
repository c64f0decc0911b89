package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
	"github.com/sluicemq/sluice/protocol/message"
)

func newGroup(s streams) *cobra.Command {
	cmd := group("group", "Inspect and manage consumer groups", `  sluice group list
  sluice group lag billing
  sluice group reset billing --to 2h`)
	cmd.AddCommand(newGroupList(s), newGroupDescribe(s), newGroupLag(s), newGroupCreate(s), newGroupUpdate(s),
		newGroupReset(s), newGroupDelete(s), newGroupDLQ(s))
	return cmd
}

var groupArgument = firstArgument(cobra.ExactArgs(1), message.ValidateGroup)

// checkUserGroup rejects illegal names, and those of the groups that brokers create for themselves.
func checkUserGroup(name string) error {
	if message.IsSystemGroup(name) {
		return fmt.Errorf("%s is a system group", name)
	}
	return message.ValidateGroup(name)
}

// groupSummary is a row of the group list.
type groupSummary struct {
	Name        string   `json:"name"`
	Mode        string   `json:"mode"`
	Members     int      `json:"members"`
	Lag         int64    `json:"lag"`
	Retries     int64    `json:"retries"`
	DeadLetters int64    `json:"dead_letters"`
	Topics      []string `json:"topics"`
}

func newGroupList(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the consumer groups with their members, lag and dead letters",
		Example: "  sluice group list\n  sluice group list -n 10.0.0.11:9876 --json",
		Args:    cobra.NoArgs,
	}
	scope := addGroupScope(cmd, s)
	system := cmd.Flags().Bool("system", false, "include the groups that brokers create for themselves")
	cmd.RunE = scope.runE(func(ctx context.Context, a *clusteradmin.Admin, _ []string) error {
		groups, err := a.Groups(ctx, *system, clusteradmin.Detail{DeadLetters: true})
		var summaries []groupSummary
		for _, g := range groups {
			summaries = append(summaries, groupSummary{g.Name, g.Mode, len(g.Members), g.Lag, g.Retries, g.DeadLetters, g.Topics})
		}
		return printResults(scope, summaries, err, renderGroupSummaries)
	})
	return cmd
}

func newGroupDescribe(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "describe GROUP",
		Short:   "Show a group's settings, members, subscriptions and offsets",
		Example: "  sluice group describe billing",
		Args:    groupArgument,
	}
	scope := addGroupScope(cmd, s)
	cmd.RunE = scope.runE(func(ctx context.Context, a *clusteradmin.Admin, args []string) error {
		g, err := a.Group(ctx, args[0], clusteradmin.Detail{DeadLetters: true, Ages: true})
		if g == nil {
			return err
		}
		return printResult(scope, g, err, renderConsumerGroup)
	})
	return cmd
}

// groupLag is the lag of one group.
type groupLag struct {
	Group   string                  `json:"group"`
	Lag     int64                   `json:"lag"`
	Retries int64                   `json:"retries"`
	Queues  []clusteradmin.QueueLag `json:"queues"`

	Unacknowledged int64 `json:"unacknowledged"`
}

func lagOfGroup(g *clusteradmin.Group) groupLag {
	return groupLag{g.Name, g.Lag, g.Retries, g.Queues, g.Unacknowledged}
}

func newGroupLag(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "lag [GROUP]",
		Short: "Show how many messages groups have not consumed yet",
		Long: `Show the lag of one group in each queue, or of all groups in each topic. Lag is the number of stored
messages from the group's committed offset on, including those that its filter will skip.

Unacknowledged messages are those that gRPC and pop consumers have received and not acknowledged. They are part of
the lag only in an ordered group. A broker that does not report them, such as Apache's, shows 0.`,
		Example: "  sluice group lag\n  sluice group lag billing --json",
		Args:    firstArgument(cobra.MaximumNArgs(1), message.ValidateGroup),
	}
	scope := addGroupScope(cmd, s)
	cmd.RunE = scope.runE(func(ctx context.Context, a *clusteradmin.Admin, args []string) error {
		if len(args) == 1 {
			g, err := a.Group(ctx, args[0], clusteradmin.Detail{Ages: true})
			if g == nil {
				return err
			}
			return printResult(scope, lagOfGroup(g), err, renderQueueLags)
		}
		groups, err := a.Groups(ctx, false, clusteradmin.Detail{})
		var lags []groupLag
		for i := range groups {
			lags = append(lags, lagOfGroup(&groups[i]))
		}
		return printResults(scope, lags, err, renderTopicLags)
	})
	return cmd
}

func newGroupDelete(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "delete GROUP",
		Short: "Delete a group with its offsets, retries and dead letters",
		Long: `Delete a group with its offsets and its retry and dead-letter topics. The topics that it consumed stay.
A group with running members is not deleted, nor one with dead letters unless --discard-dead-letters is given.
At Apache's broker, wait 20 s after the last member has stopped: its waiting pulls create the group again.`,
		Example: "  sluice group delete billing --dry-run\n  sluice group delete billing --discard-dead-letters",
		Args:    firstArgument(cobra.ExactArgs(1), checkUserGroup),
	}
	scope, ask := addGroupScope(cmd, s), addYesFlag(cmd, s)
	discard := cmd.Flags().Bool("discard-dead-letters", false, "also delete dead letters that were not redelivered")
	dryRun := cmd.Flags().Bool("dry-run", false, "show what would be deleted, and change nothing")
	cmd.RunE = scope.runE(func(ctx context.Context, a *clusteradmin.Admin, args []string) error {
		plan, err := a.PlanDeletion(ctx, args[0], *discard || *dryRun)
		if errors.Is(err, clusteradmin.ErrDeadLetters) {
			return fmt.Errorf("%w; see them with `sluice group dlq list %s`, or add --discard-dead-letters", err, args[0])
		}
		if plan == nil {
			return err
		}
		if !*dryRun {
			question := fmt.Sprintf("Delete group %s and all of the above?", args[0])
			if err := confirmPlan(ask, question, plan.Unread(), plan.Removals, renderRemovals); err != nil {
				return err
			}
			err = errors.Join(err, plan.Apply(ctx))
		}
		return printResult(scope, plan.Removals, err, renderRemovals)
	})
	return cmd
}

func renderRemovals(w io.Writer, removals []clusteradmin.Removal) error {
	rows := [][]any{{"BROKER", "OFFSETS", "RETRIES", "DEAD LETTERS", "TOPICS", "DELETED"}}
	for _, r := range removals {
		rows = append(rows, []any{r.Broker, r.Offsets, r.Retries, r.DeadLetters, listCell(r.Topics), yesNo(r.Deleted)})
	}
	return table(w, rows)
}
