package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet/edgecommands"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
)

func newEdgeCommands(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "commands ID",
		Short: "List an edge's recent commands, and what became of them",
		Long: `List the last messages of the topic commands that are for an edge, the oldest first. The core answers from what
the edge has last reported, so the edge may be offline.

  waiting   the edge has yet to confirm it
  stored    it is on the edge's disk
  consumed  the edge has a local consumer, and each has acknowledged it
  expired   its time to live ended before that
  refused   the edge cannot store it, or a consumer has rejected it
  missed    it was deleted, dropped or skipped before it was consumed
  unknown   the core cannot tell; the note says why`,
		Example: "  sluice edge commands shop-1\n  sluice edge commands shop-1 --count 100 --json",
		Args:    cobra.ExactArgs(1),
	}
	r, asJSON := addReachFlags(cmd, s), addJSONFlag(cmd)
	count := cmd.Flags().Int("count", 20, "list the last `N` commands")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cargo.CheckEdge(args[0]) != nil || args[0] == outcome.All {
			return usagef("%q is not the id of one edge; see 'sluice edge list'", args[0])
		}
		if *count < 1 || *count > outcome.MaxListed {
			return usagef("--count must be from 1 to %d, not %d", outcome.MaxListed, *count)
		}
		return r.with(cmd, func(ctx context.Context, c *client.Client) error {
			list, err := commandCore(c).Recent(ctx, args[0], *count)
			if list.Edge == "" {
				return err
			}
			return errors.Join(printAs(cmd, *asJSON, list, printCommands), err)
		})
	}
	return cmd
}

// commandBrokers returns the brokers that have the topic of commands, by name, with those that are away.
func commandBrokers(ctx context.Context, c *client.Client) (names []string, err error) {
	resp, err := c.CallNameServer(ctx, func() *protocol.Command {
		return protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: enroll.CommandTopic, AcceptStandardJSONOnly: true, WithAbsent: true}, nil)
	})
	var route protocol.TopicRouteData
	if err == nil {
		err = cmp.Or(resp.Err(), protocol.Unmarshal(resp.Body, &route))
	}
	if errcode.Is(err, protocol.TopicNotExist) {
		return nil, edgecommands.ErrNoTopic
	} else if err != nil {
		return nil, err
	}
	for _, q := range slices.Concat(route.QueueDatas, route.AbsentQueueDatas) {
		names = append(names, q.BrokerName)
	}
	if len(names) == 0 {
		return nil, errors.New("the topic commands has no queues; see 'sluice topic describe commands'")
	}
	slices.Sort(names)
	return names, nil
}

// commandCore returns the brokers of commands, as a client reaches them.
func commandCore(c *client.Client) edgecommands.Core {
	return edgecommands.Core{
		Brokers: func(ctx context.Context) ([]string, error) { return commandBrokers(ctx, c) },
		Call: func(ctx context.Context, broker string, req *protocol.Command) (*protocol.Command, error) {
			route, err := c.RefreshRoute(ctx, enroll.CommandTopic)
			if err != nil {
				return nil, err
			}
			addr, ok := route.Master(broker)
			if !ok {
				return nil, fmt.Errorf("broker %s has no master", broker)
			}
			return c.Call(ctx, addr, req)
		},
	}
}

func printCommands(w io.Writer, list outcome.List) error {
	rows, notes := [][]any{{"SENT", "ID", "TO", "STATE", "BODY"}}, [][]any{{"STATE", "NOTE"}}
	for _, c := range list.Commands {
		rows = append(rows, []any{c.Sent.Local().Format(time.DateTime), printable(c.ID), printable(c.To), c.State, printable(fmt.Sprintf("%.60s", c.Body))})
		if c.Note != "" && !slices.ContainsFunc(notes, func(row []any) bool { return row[1] == c.Note }) {
			notes = append(notes, []any{c.State, c.Note})
		}
	}
	if len(list.Commands) == 0 {
		rows = [][]any{{"no commands"}}
	}
	err := errors.Join(table(w, rows), furtherTable(w, notes))
	if list.Truncated {
		err = errors.Join(err, printLine(w, "truncated: the core may have earlier commands for the edge; it lists at most --count, from the newest part of the topic"))
	}
	if list.Deleted > 0 {
		err = errors.Join(err, printLine(w, "missed: the core has deleted %d more before the edge fetched them", list.Deleted))
	}
	if list.Obstacle != "" {
		err = errors.Join(err, printLine(w, "edge %s %s", list.Edge, list.Obstacle))
	}
	return err
}
