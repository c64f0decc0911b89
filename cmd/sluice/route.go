package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/protocol"
)

func newRoute(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "route TOPIC",
		Short: "Show which brokers have a topic's queues",
		Long: `Show which brokers have a topic's queues. RocketMQ calls this the topic's route.
For the routes of a sidecar, see 'sluice status' and 'sluice upstream list'.`,
		Example: "  sluice route orders\n  sluice route orders -n 127.0.0.1:9800 --json",
		Args:    topicArgument,
	}
	r := addClientFlags(cmd, s)
	asJSON := addJSONFlag(cmd)
	cmd.RunE = r.runE(func(ctx context.Context, c *client.Client, args []string) error {
		route, err := admin.Route(ctx, c, args[0])
		if err != nil {
			return err
		}
		return printAs(cmd, *asJSON, route, renderRoute)
	})
	return cmd
}

// renderRoute prints one row for each broker name, masters (id 0) first among its addresses.
func renderRoute(w io.Writer, route *protocol.TopicRouteData) error {
	rows := [][]any{{"CLUSTER", "BROKER", "ADDRESSES", "READ", "WRITE", "PERM"}}
	for _, b := range route.BrokerDatas {
		var addrs []string
		for _, id := range slices.Sorted(maps.Keys(b.BrokerAddrs)) {
			addrs = append(addrs, fmt.Sprintf("%d=%s", id, b.BrokerAddrs[id]))
		}
		for _, q := range route.QueueDatas {
			if q.BrokerName == b.BrokerName {
				rows = append(rows, []any{b.Cluster, b.BrokerName, strings.Join(addrs, ","), q.ReadQueueNums, q.WriteQueueNums, permissionText(q.Perm)})
			}
		}
	}
	for _, q := range route.AbsentQueueDatas {
		rows = append(rows, []any{"-", q.BrokerName, "away", q.ReadQueueNums, q.WriteQueueNums, permissionText(q.Perm)})
	}
	return table(w, rows)
}

func permissionText(perm int32) string {
	text := ""
	if perm&protocol.PermRead != 0 {
		text += "r"
	}
	if perm&protocol.PermWrite != 0 {
		text += "w"
	}
	return cmp.Or(text, "-")
}
