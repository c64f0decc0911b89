package main

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sockets"
)

func newQuery(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "query",
		Short: "Find messages by key, unique key, tag or offset ID",
		Long: `Find messages by key, unique key, tag or offset ID, and print them as JSON, one per line.
The broker assigns the offset ID; it has 32 hexadecimal digits (56 for IPv6).`,
		Example: `  sluice query --topic orders --key 4711
  sluice query --topic orders --unique-key 7F00000100002A9F6D4A5B9E3D2C0000
  sluice query --topic orders --tag paid --since 1h
  sluice query --id 7F00000100002A9F00000000000003E8`,
		Args: cobra.NoArgs,
	}
	r := addClientFlags(cmd, s)
	acceptJSONFlag(cmd)
	var q admin.KeyQuery
	cmd.Flags().StringVar(&q.Topic, "topic", "", "the messages' topic")
	key := cmd.Flags().String("key", "", "one of the messages' keys, or the unique key")
	unique := cmd.Flags().String("unique-key", "", "the message's unique key")
	tag := cmd.Flags().String("tag", "", "the messages' tag")
	id := cmd.Flags().String("id", "", "the message's offset ID")
	since := addPositionFlag(cmd, "since", "0s", "only messages stored since "+timeForms+"; 0 means no limit")
	cmd.Flags().Int32Var(&q.Max, "count", 32, "print the newest `N` messages from each broker; at most 64")
	cmd.MarkFlagsOneRequired("key", "unique-key", "tag", "id")
	cmd.MarkFlagsMutuallyExclusive("key", "unique-key", "tag", "id")
	cmd.MarkFlagsMutuallyExclusive("topic", "id")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		show := func(found []message.Message, err error) error {
			for i := range found {
				if err := printJSONLine(cmd.OutOrStdout(), shown(&found[i])); err != nil {
					return err
				}
			}
			return err
		}
		if *id != "" {
			broker, offset, err := message.ParseOffsetID(*id)
			if err != nil {
				return usageError{err}
			}
			return r.with(cmd, func(ctx context.Context, c *client.Client) error {
				return show(admin.View(ctx, c, routeTo(ctx, c, broker), offset))
			})
		}
		if err := message.ValidateTopic(q.Topic); err != nil {
			return usageError{err}
		}
		if q.Max < 1 {
			return usagef("--count must be at least 1")
		}
		q.End = time.Now().Add(time.Hour) // clocks differ
		if !since.isZero() {
			q.Begin = min(since.UnixMilli(), q.End.UnixMilli())
		}
		switch {
		case *unique != "":
			q.Key, q.Kind = *unique, admin.UniqueKey
		case *tag != "":
			q.Key, q.Kind = *tag, admin.Tag
		default:
			q.Key = *key
		}
		return r.with(cmd, func(ctx context.Context, c *client.Client) error {
			found, err := admin.Query(ctx, c, q)
			if limit := queryLimit(q); len(found) >= limit {
				_, _ = fmt.Fprintf(cmd.ErrOrStderr(), "truncated: a broker returns only its newest %d matches, so there may be older ones\n", limit)
			}
			return show(found, err)
		})
	}
	return cmd
}

// queryLimit returns the most messages that a broker returns for a query.
func queryLimit(q admin.KeyQuery) int {
	if q.Kind == admin.UniqueKey {
		return 32 // whatever the query asks for
	}
	return min(int(q.Max), query.MaxFound)
}

// routeTo returns the advertised address of the broker in a message id, whose certificate may list only its name.
// Without a name server that knows it, that is the id's own address.
func routeTo(ctx context.Context, c *client.Client, broker netip.AddrPort) string {
	var addresses []string
	if cluster, err := admin.Cluster(ctx, c); err == nil {
		for _, b := range cluster.BrokerAddrTable {
			addresses = slices.AppendSeq(addresses, maps.Values(b.BrokerAddrs))
		}
	}
	if i := sockets.IndexOf(ctx, addresses, broker); i >= 0 {
		return addresses[i]
	}
	return broker.String()
}
