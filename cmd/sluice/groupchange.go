package main

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
	"github.com/sluicemq/sluice/protocol"
)

func newGroupCreate(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create GROUP",
		Short: "Create a group on the masters that lack it",
		Long: `Create a group on the masters that lack it. This is needed only if brokers do not create groups
automatically, or for other settings than the defaults.`,
		Example: "  sluice group create billing\n  sluice group create billing --ordered --max-retries 3",
		Args:    firstArgument(cobra.ExactArgs(1), checkUserGroup),
	}
	scope := addGroupScope(cmd, s)
	change := addGroupChange(cmd, protocol.NewSubscriptionGroupConfig("").RetryMaxTimes, protocol.MaxPriorityFactor)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if err := change.check(); err != nil {
			return err
		}
		config := protocol.NewSubscriptionGroupConfig(args[0])
		change.applyTo(&config)
		return scope.run(func(ctx context.Context, a *clusteradmin.Admin) error {
			changes, err := a.CreateGroup(ctx, config)
			return scope.printChanges(changes, err, "created", "already exists; not changed")
		})
	}
	return cmd
}

func newGroupUpdate(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "update GROUP",
		Short: "Change a group's ordering, retries or priority factor",
		Long: `Change the settings that you name on each master. All other settings stay.
A master that lacks the group counts as failed; use 'sluice group create' there.`,
		Example: "  sluice group update billing --ordered --max-retries 3\n  sluice group update billing --ordered=false",
		Args:    firstArgument(cobra.ExactArgs(1), checkUserGroup),
	}
	scope, change := addGroupScope(cmd, s), addGroupChange(cmd, 0, 0)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if err := change.check(); err != nil {
			return err
		}
		if f := cmd.Flags(); !f.Changed("ordered") && !f.Changed("max-retries") && !f.Changed("priority-factor") {
			return usagef("nothing to change; give --ordered, --max-retries or --priority-factor")
		}
		return scope.run(func(ctx context.Context, a *clusteradmin.Admin) error {
			changes, err := a.UpdateGroup(ctx, args[0], change.applyTo)
			return scope.printChanges(changes, err, "updated", "not changed")
		})
	}
	return cmd
}

// A groupChange holds the flags for a group's settings. Only those that the user has named apply.
type groupChange struct {
	flags          *pflag.FlagSet
	ordered        bool
	maxRetries     int32
	priorityFactor int
}

// addGroupChange adds the flags, with the defaults that the help shows.
func addGroupChange(cmd *cobra.Command, maxRetries int32, priorityFactor int) *groupChange {
	c := &groupChange{flags: cmd.Flags()}
	c.flags.Int32Var(&c.maxRetries, "max-retries", maxRetries, "retries before a message becomes a dead letter, unless the consumer sets its own limit")
	c.flags.BoolVar(&c.ordered, "ordered", false, "make it a FIFO group, whose RocketMQ 5 gRPC consumers get messages in order")
	c.flags.IntVar(&c.priorityFactor, "priority-factor", priorityFactor, "`PERCENT` of the pops of a PRIORITY topic that serve the highest priority first")
	return c
}

func (c *groupChange) check() error {
	switch {
	case c.maxRetries < 0:
		return usagef("--max-retries must not be negative")
	case c.priorityFactor < 0 || c.priorityFactor > protocol.MaxPriorityFactor:
		return usagef("--priority-factor must be 0 to %d, not %d", protocol.MaxPriorityFactor, c.priorityFactor)
	}
	return nil
}

// applyTo makes config the body of a request, whose attributes are changes.
func (c *groupChange) applyTo(config *protocol.SubscriptionGroupConfig) {
	if c.flags.Changed("ordered") {
		config.ConsumeMessageOrderly = c.ordered
	}
	if c.flags.Changed("max-retries") {
		config.RetryMaxTimes = c.maxRetries
	}
	if c.flags.Changed("priority-factor") {
		config.Attributes = map[string]string{"+" + protocol.AttributePriorityFactor: strconv.Itoa(c.priorityFactor)}
	}
}
