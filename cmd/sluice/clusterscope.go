package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
)

// clusterScope holds the flags that the group, user and acl commands share: the servers to use, and --json.
type clusterScope struct {
	cmd       *cobra.Command
	reach     *reach
	json      *bool
	selection clusteradmin.Selection
}

func addClusterScope(cmd *cobra.Command, s streams) *clusterScope {
	scope := &clusterScope{cmd: cmd, reach: addReachFlags(cmd, s), json: addJSONFlag(cmd)}
	cmd.Flags().StringVar(&scope.selection.Cluster, "cluster", "", "use only the masters of the cluster `NAME`")
	return scope
}

// addGroupScope adds the flags of a command that manages consumer groups.
func addGroupScope(cmd *cobra.Command, s streams) *clusterScope {
	scope := addClusterScope(cmd, s)
	cmd.Flags().StringVar(&scope.selection.Broker, "broker", "", "use only the master with this broker `NAME` or address")
	return scope
}

// addAccessScope adds the flags of a command that manages users or rules, which name servers have too.
func addAccessScope(cmd *cobra.Command, s streams) *clusterScope {
	scope := addClusterScope(cmd, s)
	cmd.Flags().BoolVar(&scope.selection.NameServers, "with-namesrv", false, "use the name servers as well as the masters")
	scope.addServerFlag()
	cmd.MarkFlagsMutuallyExclusive("server", "with-namesrv")
	return scope
}

func (c *clusterScope) addServerFlag() {
	c.cmd.Flags().StringSliceVar(&c.selection.Addresses, "server", nil,
		"use only the broker, name server, controller or sidecar at `ADDR` (repeatable)")
	c.cmd.MarkFlagsMutuallyExclusive("server", "cluster")
}

// run calls f with the selected servers.
func (c *clusterScope) run(f func(context.Context, *clusteradmin.Admin) error) error {
	// An unset shell variable must not widen a change to all servers.
	for _, name := range []string{"cluster", "broker", "server"} {
		if flag := c.cmd.Flag(name); flag != nil && flag.Changed && strings.Trim(flag.Value.String(), `[]", `) == "" {
			return usagef("--%s is empty", name)
		}
	}
	return c.reach.with(c.cmd, func(ctx context.Context, conn *client.Client) error {
		a, err := clusteradmin.Connect(ctx, conn, c.selection)
		if err != nil {
			return err
		}
		return f(ctx, a)
	})
}

// runE returns the RunE of a command that has nothing to check before it calls run.
func (c *clusterScope) runE(f func(context.Context, *clusteradmin.Admin, []string) error) func(*cobra.Command, []string) error {
	return func(_ *cobra.Command, args []string) error {
		return c.run(func(ctx context.Context, a *clusteradmin.Admin) error { return f(ctx, a, args) })
	}
}

// printResult prints a result as JSON or with render. It returns failure, which concerns the servers that the
// result lacks, together with its own error.
func printResult[T any](c *clusterScope, result T, failure error, render func(io.Writer, T) error) error {
	return errors.Join(failure, printAs(c.cmd, *c.json, result, render))
}

// printResults is printResult for a list. It prints nothing if the failure has left the list empty.
func printResults[T any](c *clusterScope, results []T, failure error, render func(io.Writer, []T) error) error {
	if len(results) == 0 && failure != nil {
		return failure
	}
	return printResult(c, results, failure, render)
}

// printChanges prints one line for each server. done is the text for a server that was changed.
func (c *clusterScope) printChanges(changes []clusteradmin.Change, failure error, done, unchanged string) error {
	defer printWarnings(c.cmd.ErrOrStderr(), changes)
	return printResults(c, changes, failure, func(w io.Writer, changes []clusteradmin.Change) error {
		var rows [][]any
		for _, change := range changes {
			outcome := unchanged
			if change.Error != "" {
				outcome = "failed"
			} else if change.Changed {
				outcome = done
			}
			rows = append(rows, []any{change.Server + ":", outcome})
		}
		return table(w, rows)
	})
}

// printWarnings prints each warning once, with the servers that have given it.
func printWarnings(w io.Writer, changes []clusteradmin.Change) {
	var texts []string
	servers := map[string][]string{}
	for _, change := range changes {
		for _, text := range change.Warnings {
			if servers[text] == nil {
				texts = append(texts, text)
			}
			servers[text] = append(servers[text], change.Server)
		}
	}
	for _, text := range texts {
		_, _ = fmt.Fprintf(w, "warning: %s: %s\n", strings.Join(servers[text], ", "), text)
	}
}

// confirmPlan shows a plan and asks the question, if there is a user to ask. The plan would destroy so many unread messages.
func confirmPlan[T any](ask *confirmer, question string, unread int64, plan T, render func(io.Writer, T) error) error {
	if ask.asks() {
		if err := render(ask.cmd.ErrOrStderr(), plan); err != nil {
			return err
		}
	}
	return ask.confirmLoss(question, func() loss { return loss{messages: unread} })
}

// firstArgument checks the number of arguments, and then the first one if it is present.
func firstArgument(count cobra.PositionalArgs, check func(string) error) cobra.PositionalArgs {
	return cobra.MatchAll(count, func(_ *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		if err := check(args[0]); err != nil {
			return usageError{err}
		}
		return nil
	})
}

// listCell joins a list for a table, where an empty one is a dash.
func listCell(list []string) string {
	if len(list) == 0 {
		return "-"
	}
	return strings.Join(list, ",")
}
