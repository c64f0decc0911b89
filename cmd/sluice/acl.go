package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
)

func newACL(s streams) *cobra.Command {
	cmd := group("acl", "Manage the access rules of all masters",
		"  sluice acl grant shop 'Topic:orders*' Group:billing --actions pub,sub\n  sluice acl list shop")
	cmd.AddCommand(newACLList(s), newACLGrant(s), newACLRevoke(s))
	return cmd
}

func newACLList(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list [USER]",
		Short:   "List the rules of one user or of all, and the servers that have each",
		Example: "  sluice acl list\n  sluice acl list shop --json",
		Args:    firstArgument(cobra.MaximumNArgs(1), clusteradmin.CheckName),
	}
	scope := addAccessScope(cmd, s)
	cmd.RunE = scope.runE(func(ctx context.Context, a *clusteradmin.Admin, args []string) error {
		var user string
		if len(args) == 1 {
			user = args[0]
			if err := a.CheckUser(ctx, user); err != nil {
				return err
			}
		}
		rules, err := a.Rules(ctx, user)
		return printResults(scope, rules, err, renderAccessRules)
	})
	return cmd
}

func renderAccessRules(w io.Writer, rules []clusteradmin.Rule) error {
	rows := [][]any{{"USER", "RESOURCE", "DECISION", "ACTIONS", "FROM", "POLICY", "SERVERS"}}
	for _, r := range rules {
		rows = append(rows, []any{r.User, r.Resource, r.Decision, listCell(r.Actions), listCell(r.Sources), r.Policy, listCell(r.Servers)})
	}
	return table(w, rows)
}

func newACLGrant(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "grant USER RESOURCE... --actions ACTIONS",
		Short: "Allow or deny a user actions on topics, groups or clusters",
		Long: `Allow or deny a user actions on resources. A RESOURCE is Topic:NAME, Group:NAME, Cluster:NAME or *, and a
NAME may end in *. A producer needs pub on its topics. A consumer needs sub on its topics and its group.

A user has one rule for each resource. The actions are added to that rule, unless --replace is given.
A Sluice server warns of a rule that has no effect, or that leaves a wider one in force.`,
		Example: `  sluice acl grant shop 'Topic:orders*' Group:billing --actions pub,sub
  sluice acl grant shop Topic:orders-audit --actions all --deny
  sluice acl grant sensor 'Topic:*' --actions pub --from 10.0.0.0/8 --replace`,
		Args: firstArgument(cobra.MinimumNArgs(2), clusteradmin.CheckName),
	}
	scope := addAccessScope(cmd, s)
	var grant clusteradmin.Grant
	actions := cmd.Flags().StringSlice("actions", nil, "`ACTIONS`: all, or some of pub, sub, create, update, delete, get and list")
	sources := cmd.Flags().StringSlice("from", nil, "apply the rule only to clients at this IP `ADDRESS` or network (repeatable)")
	cmd.Flags().BoolVar(&grant.Deny, "deny", false, "deny the actions")
	cmd.Flags().BoolVar(&grant.Replace, "replace", false, "replace the resource's rule instead of adding to it")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("from") && len(*sources) == 0 {
			return usagef("--from is empty")
		}
		var err error
		grant.User = args[0]
		if grant.Resources, err = parseResources(args[1:]); err != nil {
			return err
		}
		if grant.Actions, err = clusteradmin.ParseActions(*actions); err != nil {
			return usagef("--actions: %v", err)
		}
		if grant.Sources, err = clusteradmin.ParseSources(*sources); err != nil {
			return usagef("--from: %v", err)
		}
		return scope.run(func(ctx context.Context, a *clusteradmin.Admin) error {
			if err := a.CheckUser(ctx, grant.User); err != nil {
				return err
			}
			changes, err := a.Grant(ctx, grant)
			if errors.Is(err, clusteradmin.ErrRuleConflict) {
				err = fmt.Errorf("%w; add --replace to replace it", err)
			}
			return scope.printChanges(changes, err, "rules saved", "already has these rules")
		})
	}
	return cmd
}

func parseResources(args []string) (resources []string, err error) {
	for _, arg := range args {
		resource, err := clusteradmin.ParseResource(arg)
		if err != nil {
			return nil, usageError{err}
		}
		resources = append(resources, resource)
	}
	return resources, nil
}

func newACLRevoke(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke USER RESOURCE...|--all",
		Short: "Delete a user's rules for some resources, or all",
		Long: `Delete a user's rules for the given resources, whether they allow or deny. To remove single actions
from a rule, use "sluice acl grant --replace".`,
		Example: "  sluice acl revoke shop 'Topic:orders*'\n  sluice acl revoke shop --all",
		Args:    firstArgument(cobra.MinimumNArgs(1), clusteradmin.CheckName),
	}
	scope, ask := addAccessScope(cmd, s), addYesFlag(cmd, s)
	all := cmd.Flags().Bool("all", false, "delete all rules of the user")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		user := args[0]
		resources, err := parseResources(args[1:])
		if err != nil {
			return err
		}
		if *all == (len(resources) > 0) {
			return usagef("give either resources or --all")
		}
		return scope.run(func(ctx context.Context, a *clusteradmin.Admin) error {
			if err := a.CheckUser(ctx, user); err != nil {
				return err
			}
			rules, err := a.RulesFor(ctx, user, resources)
			if err != nil {
				return err
			}
			if err := confirmPlan(ask, "Delete these rules?", 0, rules, renderAccessRules); err != nil {
				return err
			}
			changes, err := a.Revoke(ctx, user, resources)
			return scope.printChanges(changes, err, "rules deleted", "no such rule")
		})
	}
	return cmd
}
