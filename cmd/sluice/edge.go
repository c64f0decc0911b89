package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
)

var errNoFleet = errors.New("no broker keeps a list of edges: Apache's brokers and sidecars have none; " +
	"point --namesrv at a Sluice core, or run 'sluice status' on each edge")

const edgeStates = "online, unreported, disconnected, stopped, quiet or refused"

func newEdge(s streams) *cobra.Command {
	cmd := group("edge", "Add, list, configure and remove the sidecars that forward to a Sluice core", "  sluice edge list\n  sluice edge forget plant7-k2m4qx5a")
	cmd.AddCommand(newEdgeList(s), newEdgeForget(s), newEdgeToken(s), newEdgeAdmit(s), newEdgeUpdate(s), newEdgeRevoke(s))
	cmd.AddCommand(newEdgeStatus(s), newEdgeLogs(s), newEdgeApply(s), newEdgeRollouts(s), newEdgeRollback(s), newEdgeSend(s), newEdgeCommands(s))
	cmd.Long = cmd.Short + `.

Each command that names an edge also accepts it as --edge ID. With that flag, status, dlq, gaps, upstream, reconcile and
config show run for an edge too, as in 'sluice dlq list --edge plant-7'.`
	for _, sub := range cmd.Commands() {
		acceptEdgeFlag(sub)
	}
	return cmd
}

// eachFleet calls f for every chosen master that keeps a list of edges, and returns for how many it succeeded.
func eachFleet(ctx context.Context, c *client.Client, brokers *where, f func(fleet.Caller) error) (succeeded int, err error) {
	err = brokers.each(ctx, c, func(addr string) error {
		err := f(func(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
			return c.Call(ctx, addr, req)
		})
		if err == nil {
			succeeded++
		} else if !errors.Is(err, fleet.ErrUnsupported) {
			return fmt.Errorf("broker %s: %w", addr, err)
		}
		return nil
	})
	if succeeded == 0 && err == nil {
		err = errNoFleet
	}
	return succeeded, err
}

// listEdges merges the lists of the chosen masters, and returns how many have responded.
func listEdges(ctx context.Context, c *client.Client, brokers *where) (edges []fleet.Edge, succeeded int, err error) {
	succeeded, err = eachFleet(ctx, c, brokers, func(broker fleet.Caller) error {
		listed, err := broker.List(ctx)
		edges = fleet.Merge(edges, listed)
		return err
	})
	return edges, succeeded, err
}

func newEdgeList(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list [PATTERN]",
		Short: "List edges, those that need attention first",
		Long: `List the edges that the master brokers know, the most urgent problem first. PATTERN selects ids; * matches any characters.

An edge is online while its reports arrive, and unreported while a broker has no recent one or has just restarted. 20 s after
its connection has closed, it is stopped if it was shut down cleanly, and otherwise disconnected; so is one that leaves
a call unanswered. Any edge is quiet when nothing has arrived for three report intervals. The figures are those of its last report.
CONFIG is the version of its overlay from 'sluice edge apply', or why it can have none.
With --wide, VOLUME is what the brokers have received from it since it was first listed, without the connection's compression.
Hosts that the core refuses follow, each with the command that lets it in. In JSON, they are in the field "refused" of their id.
If a broker fails, the edges of the others are printed and the exit code is 1.`,
		Example: "  sluice edge list\n  sluice edge list --state quiet\n  sluice edge list 'plant7-*' --json",
		Args:    cobra.MaximumNArgs(1),
	}
	r, brokers, asJSON := addReachFlags(cmd, s), addWhereFlags(cmd), addJSONFlag(cmd)
	state := cmd.Flags().String("state", "", "list only edges in this `STATE`: "+edgeStates)
	rights := cmd.Flags().Bool("rights", false, "show the topics and the rate of each edge that has joined")
	wide := cmd.Flags().Bool("wide", false, "show all columns")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		unwanted, err := edgeFilter(fleet.State(*state), append(args, "*")[0])
		if err != nil {
			return err
		}
		return r.with(cmd, func(ctx context.Context, c *client.Client) error {
			listed, succeeded, err := listEdges(ctx, c, brokers)
			if succeeded == 0 {
				return err
			}
			if len(listed) >= fleet.MaxEdges {
				_, _ = fmt.Fprintf(cmd.ErrOrStderr(), "truncated: a broker lists at most %d edges, so some may be missing; remove old ones with 'sluice edge forget'\n", fleet.MaxEdges)
			}
			if len(args) > 0 && args[0] != "*" && !slices.ContainsFunc(listed, matchingID(args[0])) {
				return errors.Join(fmt.Errorf("no edge matches %q", args[0]), err)
			}
			edges := fleet.Triage(slices.DeleteFunc(listed, unwanted))
			if *rights {
				return errors.Join(printAs(cmd, *asJSON, edges, printListedRights), err)
			}
			return errors.Join(printAs(cmd, *asJSON, edges, edgePrinter{*wide}.print), err)
		})
	}
	return cmd
}

func matchingID(pattern string) func(fleet.Edge) bool {
	return func(e fleet.Edge) bool {
		matches, _ := path.Match(pattern, e.ID)
		return matches
	}
}

// edgeFilter returns a function that reports whether an edge is left out.
func edgeFilter(state fleet.State, pattern string) (func(fleet.Edge) bool, error) {
	if state != "" && !slices.Contains(fleet.States(), state) {
		return nil, usagef("--state: %q is not %s", state, edgeStates)
	}
	if _, err := path.Match(pattern, ""); err != nil {
		return nil, usagef("invalid pattern %q: %v", pattern, err)
	}
	matches := matchingID(pattern)
	return func(e fleet.Edge) bool {
		inState := state == "" || e.State == state || state == fleet.Refused && len(e.RefusedHosts()) > 0
		return !matches(e) || !inState
	}, nil
}

// A forgottenEdge is the outcome of 'edge forget' for one id.
type forgottenEdge struct {
	ID      string `json:"id"`
	Brokers int    `json:"brokers"` // that listed it
}

func newEdgeForget(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "forget ID...",
		Short: "Remove decommissioned edges from the list",
		Long: `Remove edges from the list of every master broker. Their messages and their deduplication state stay,
and an edge that is still running is listed again at its next request. Another user may then report under the id.
An edge that is also revoked loses the consumer groups of its downlinks, so nothing waits for it any more.`,
		Example: "  sluice edge forget plant7-k2m4qx5a",
		Args:    cobra.MinimumNArgs(1),
	}
	r, brokers, asJSON, yes := addReachFlags(cmd, s), addWhereFlags(cmd), addJSONFlag(cmd), addYesFlag(cmd, s)
	cmd.RunE = func(cmd *cobra.Command, ids []string) error {
		var outcomes []forgottenEdge
		ids = slices.Compact(slices.Sorted(slices.Values(ids)))
		for _, id := range ids {
			if err := cargo.CheckEdge(id); err != nil {
				return usagef("%q: %v", id, err)
			}
			outcomes = append(outcomes, forgottenEdge{ID: id})
		}
		question := fmt.Sprintf("Forget %d edges?", len(outcomes))
		if len(outcomes) == 1 {
			question = fmt.Sprintf("Forget edge %s?", ids[0])
		}
		return r.with(cmd, func(ctx context.Context, c *client.Client) error {
			if err := yes.confirmLoss(question, func() loss { return countUnfetched(ctx, c, brokers, ids) }); err != nil {
				return err
			}
			_, err := eachFleet(ctx, c, brokers, func(broker fleet.Caller) error { return forgetEdges(ctx, broker, outcomes) })
			if err != nil {
				return err
			}
			return printForgottenEdges(cmd.OutOrStdout(), outcomes, *asJSON)
		})
	}
	return cmd
}

func forgetEdges(ctx context.Context, broker fleet.Caller, outcomes []forgottenEdge) error {
	for i := range outcomes {
		found, err := broker.Forget(ctx, outcomes[i].ID)
		if err != nil {
			return err
		}
		if found {
			outcomes[i].Brokers++
		}
	}
	return nil
}

// printForgottenEdges returns an error that names the ids which no broker listed.
func printForgottenEdges(w io.Writer, outcomes []forgottenEdge, asJSON bool) error {
	var errs []error
	for _, o := range outcomes {
		if o.Brokers == 0 {
			errs = append(errs, fmt.Errorf("no broker lists edge %s", o.ID))
		} else if !asJSON {
			errs = append(errs, printLine(w, "%s: forgotten", o.ID))
		}
	}
	if asJSON {
		errs = append(errs, printJSON(w, outcomes))
	}
	return errors.Join(errs...)
}
