package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/protocol"
)

func newEdgeUpdate(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "update ID|PATTERN...",
		Short: "Change the topics or the rate of edges that have joined",
		Long: `Change what edges may send and consume, and how fast they may send. It applies at once, with no join or restart.
In a PATTERN, * matches any characters. What has no flag stays as it is; 'sluice edge list --rights' shows it.

A list of topics replaces the edge's list. A topic may end with *, {edge} in it stands for the edge's id, and ! before it
excludes it. Messages that an edge may not send, or not yet, wait in its spool.`,
		Example: "  sluice edge update plant-7 --send 'readings,logs-*' -c core.yaml\n  sluice edge update 'shop-*' --consume 'commands,prices-{edge}' --rate 64KiB -c core.yaml",
		Args:    cobra.MinimumNArgs(1),
	}
	r, asJSON := addReachFlags(cmd, s), addJSONFlag(cmd)
	var u enroll.Update
	cmd.Flags().StringSliceVar(&u.Send, "send", nil, "the `TOPICS` that the edges may send to; '' for none")
	cmd.Flags().StringSliceVar(&u.Receive, "consume", nil, "the `TOPICS` that their downlinks may consume; '' for none")
	cmd.Flags().Func("rate", "the `BYTES` per second that each edge may send, such as 64KiB; 0 removes the limit", func(text string) error {
		size, err := configs.ParseSize(strings.TrimSuffix(text, "/s"))
		u.Rate = new(int64(size))
		return err
	})
	cmd.RunE = func(cmd *cobra.Command, patterns []string) error {
		if u.Send == nil && u.Receive == nil && u.Rate == nil {
			return usagef("give --send, --consume or --rate")
		}
		u.Edges = patterns
		if err := u.Check(); err != nil {
			return usageError{err}
		}
		return r.with(cmd, func(ctx context.Context, c *client.Client) error {
			edges, err := updateEdges(ctx, c, &u, cmd.ErrOrStderr())
			for _, pattern := range patterns {
				matches := func(e edgeRights) bool { return matchingID(pattern)(fleet.Edge{ID: e.ID}) }
				if err == nil && !slices.ContainsFunc(edges, matches) {
					err = fmt.Errorf("no edge that has joined matches %q; for an edge with a password, use 'sluice acl'", pattern)
				}
			}
			if len(edges) == 0 {
				return err
			}
			return errors.Join(printAs(cmd, *asJSON, edges, printRights), err)
		})
	}
	return cmd
}

// edgeRights is the outcome of 'edge update' for one edge.
type edgeRights struct {
	ID string `json:"id"`
	*fleet.Rights
}

// updateEdges sends an update to all masters, prints their warnings, and returns the edges that any has updated.
func updateEdges(ctx context.Context, c *client.Client, u *enroll.Update, stderr io.Writer) (edges []edgeRights, err error) {
	body, _ := json.Marshal(u) // strings and numbers cannot fail
	var all fleet.Updated      // each response adds its edges
	_, err = eachFleet(ctx, c, &where{}, func(call fleet.Caller) error {
		err := call.Decode(ctx, protocol.NewRequest(protocol.UpdateEdges, nil, body), &all)
		if errors.Is(err, fleet.ErrUnsupported) {
			return errors.New("it cannot update edges: it is Apache's broker or a sidecar")
		}
		return err
	})
	for _, warning := range all.Warnings {
		_ = printLine(stderr, "warning: %s", warning) // the update is made
	}
	for _, id := range slices.Sorted(maps.Keys(all.Edges)) {
		edges = append(edges, edgeRights{id, all.Edges[id]})
	}
	return edges, err
}

// printListedRights prints the rights of the edges that have joined.
func printListedRights(w io.Writer, listed []fleet.Assessment) error {
	var edges []edgeRights
	for _, e := range listed {
		if e.Rights != nil {
			edges = append(edges, edgeRights{e.ID, e.Rights})
		}
	}
	return printRights(w, edges)
}

func printRights(w io.Writer, edges []edgeRights) error {
	rows := [][]any{{"EDGE", "SEND", "CONSUME", "RATE"}}
	for _, e := range edges {
		send, rate := cmp.Or(strings.Join(e.Send, ","), "-"), "unlimited"
		if e.SendUnknown {
			send = "(its token's)"
		}
		if e.Rate > 0 {
			rate = configs.Size(e.Rate).String() + "/s"
		}
		rows = append(rows, []any{e.ID, send, cmp.Or(strings.Join(e.Receive, ","), "-"), rate})
	}
	return table(w, rows)
}
