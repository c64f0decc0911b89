package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
)

// concernsAllBrokers reports whether a command reads or changes every broker that the name server lists.
func concernsAllBrokers(cmd *cobra.Command) bool {
	return cmd.HasParent() && slices.Contains([]string{"topic", "group", "user", "cluster"}, cmd.Parent().Name()) &&
		!slices.ContainsFunc([]string{"broker", "server"}, cmd.Flags().Changed)
}

// warnAway names the brokers that such a command has left out.
func warnAway(ctx context.Context, w io.Writer, c *client.Client) {
	for _, name := range absentBrokers(ctx, c) {
		_, _ = fmt.Fprintf(w, "sluice: warning: %s; this command has neither counted its messages nor changed it\n", printable(lookup.AwayError(name).Error()))
	}
}

// absentBrokers returns the broker groups that a name server misses.
func absentBrokers(ctx context.Context, c *client.Client) []string {
	resp, err := c.CallNameServer(ctx, func() *protocol.Command {
		req := protocol.NewRequest(protocol.GetBrokerClusterInfo, nil, nil)
		req.AddField(lookup.FieldAway, "true")
		return req
	})
	var cluster protocol.ClusterInfo
	if err != nil || protocol.Unmarshal(resp.Body, &cluster) != nil {
		return nil
	}
	return cluster.AbsentBrokers
}
