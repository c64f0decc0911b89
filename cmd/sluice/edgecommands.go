package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet"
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
			list, err := recentCommands(ctx, c, args[0], *count)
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
		return nil, errors.New("the core has no topic commands; it gets one when an edge joins that may consume it, or with 'sluice topic create commands'")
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

// queryCommands asks the master of a broker. It fails if no edge matches.
func queryCommands(ctx context.Context, c *client.Client, broker string, q outcome.Query) (lists []outcome.List, err error) {
	route, err := c.RefreshRoute(ctx, enroll.CommandTopic)
	if err != nil {
		return nil, err
	}
	addr, ok := route.Master(broker)
	if !ok {
		return nil, fmt.Errorf("broker %s has no master", broker)
	}
	body, _ := json.Marshal(q) // it has only strings and numbers
	req := protocol.NewRequest(protocol.ListCommands, nil, body)
	req.AddField(fleet.FieldTopic, enroll.CommandTopic)
	err = fleet.Caller(func(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
		return c.Call(ctx, addr, req)
	}).Decode(ctx, req, &lists)
	switch {
	case errors.Is(err, fleet.ErrUnsupported):
		return nil, fmt.Errorf("broker %s does not follow commands: it is Apache's, a sidecar or an older Sluice broker; use 'sluice send commands --tag ID'", broker)
	case err == nil && len(lists) == 0:
		return nil, fmt.Errorf("broker %s knows no edge %q; see 'sluice edge list', or try again in a minute if that broker is new", broker, q.Edges)
	}
	return lists, err
}

// recentCommands merges the lists of the brokers that respond.
func recentCommands(ctx context.Context, c *client.Client, edge string, count int) (all outcome.List, failures error) {
	brokers, failures := commandBrokers(ctx, c)
	for _, broker := range brokers {
		lists, err := queryCommands(ctx, c, broker, outcome.Query{Edges: edge, Recent: count})
		switch {
		case err != nil:
			failures = errors.Join(failures, err)
		case all.Edge == "":
			all = lists[0]
		default:
			all.Deleted, all.Commands = all.Deleted+lists[0].Deleted, append(all.Commands, lists[0].Commands...)
			slices.SortStableFunc(all.Commands, func(a, b outcome.Command) int { return a.Sent.Compare(b.Sent) })
		}
	}
	all.Commands = append([]outcome.Command{}, all.Commands[max(len(all.Commands)-count, 0):]...)
	return all, failures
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
	if list.Deleted > 0 {
		err = errors.Join(err, printLine(w, "missed: the core has deleted %d more before the edge fetched them", list.Deleted))
	}
	if list.Obstacle != "" {
		err = errors.Join(err, printLine(w, "edge %s %s", list.Edge, list.Obstacle))
	}
	return err
}
