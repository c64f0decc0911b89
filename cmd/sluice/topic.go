package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

func newTopic(s streams) *cobra.Command {
	cmd := group("topic", "List, describe, create, update and delete topics", "  sluice topic list\n  sluice topic create orders --queues 8")
	cmd.AddCommand(newTopicList(s), newTopicCreate(s), newTopicUpdate(s), newTopicDelete(s), newTopicDescribe(s))
	return cmd
}

// topicArgument accepts one argument that is a valid name of a topic.
func topicArgument(cmd *cobra.Command, args []string) error {
	if err := cobra.ExactArgs(1)(cmd, args); err != nil {
		return err
	}
	return message.ValidateTopic(args[0])
}

func newTopicList(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the topics of a cluster or sidecar",
		Example: "  sluice topic list\n  sluice topic list --long\n  sluice topic list --system -n 10.0.0.11:9876",
		Args:    cobra.NoArgs,
	}
	r := addClientFlags(cmd, s)
	system := cmd.Flags().Bool("system", false, "include system, retry and dead-letter topics")
	long := cmd.Flags().BoolP("long", "l", false, "show each topic's type, queues and permission on each master")
	asJSON := addJSONFlag(cmd)
	cmd.RunE = r.runE(func(ctx context.Context, c *client.Client, _ []string) error {
		topics, err := listTopics(ctx, c, *system)
		if err != nil {
			return err
		}
		if *long {
			all, err := listTopicSettings(ctx, c, topics)
			return errors.Join(err, printAs(cmd, *asJSON, all, renderTopicSettings))
		}
		if *asJSON {
			return printJSON(cmd.OutOrStdout(), topics)
		}
		for _, topic := range topics {
			if err := printLine(cmd.OutOrStdout(), "%s", topic); err != nil {
				return err
			}
		}
		return nil
	})
	return cmd
}

// listTopics returns the sorted names of the users' topics, and of all others too if system is set.
func listTopics(ctx context.Context, c *client.Client, system bool) ([]string, error) {
	topics, err := admin.Topics(ctx, c)
	if err != nil || system {
		return topics, err
	}
	info, err := admin.Cluster(ctx, c)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(topics, func(topic string) bool { return !lookup.IsUserTopic(topic, info) }), nil
}

func newTopicDelete(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "delete TOPIC",
		Short: "Delete a topic and its messages",
		Long: `Delete a topic and its messages on the master brokers, and its route on the name servers.
This also deletes the messages that the routes of a sidecar or a broker have not forwarded yet.`,
		Example: "  sluice topic delete orders",
		Args:    topicArgument,
	}
	r, brokers, asJSON, user := addReachFlags(cmd, s), addWhereFlags(cmd), addJSONFlag(cmd), addYesFlag(cmd, s)
	cmd.RunE = r.runE(func(ctx context.Context, c *client.Client, args []string) error {
		if err := brokers.checkTopic(ctx, c, args[0]); err != nil {
			return err
		}
		warnUnread(ctx, cmd.ErrOrStderr(), c, brokers, args[0])
		var plans []topicPlan
		_ = brokers.each(ctx, c, func(addr string) error { // deleteTopic reports a failure
			plans = append(plans, topicPlan{brokerTopic: brokerTopic{c, addr, args[0]}})
			return nil
		})
		warnReordering(ctx, cmd.ErrOrStderr(), c, args[0], plans, "")
		place := cmp.Or(brokers.broker, brokers.cluster, strings.Join(c.NameServers(), ", "))
		question := fmt.Sprintf("Delete topic %s and all its messages at %s? That includes those that its routes have not forwarded.", args[0], place)
		if err := user.confirmLoss(question, func() loss { return brokers.countUnread(ctx, c, args[0]) }); err != nil {
			return err
		}
		deleted, err := deleteTopic(ctx, c, brokers, args[0])
		if *asJSON {
			return errors.Join(err, printJSON(cmd.OutOrStdout(), deleted))
		}
		for _, d := range deleted {
			err = errors.Join(err, printLine(cmd.OutOrStdout(), "%s: deleted", d.Address))
		}
		return err
	})
	return cmd
}

// A deletedTopic names a broker on which a topic was deleted.
type deletedTopic struct {
	Topic   string `json:"topic"`
	Address string `json:"address"`
}

func deleteTopic(ctx context.Context, c *client.Client, brokers *where, topic string) (deleted []deletedTopic, err error) {
	err = brokers.each(ctx, c, func(addr string) error {
		err := admin.DeleteTopic(ctx, c, addr, topic)
		if err == nil {
			deleted = append(deleted, deletedTopic{topic, addr})
		}
		return err
	})
	if err != nil || brokers.broker != "" { // the other brokers still serve the topic
		return deleted, err
	}
	for _, addr := range c.NameServers() {
		header := protocol.DeleteTopicFromNameServerRequest{Topic: topic, ClusterName: brokers.cluster}
		_, failure := c.CallOK(ctx, addr, protocol.NewRequest(protocol.DeleteTopicInNameServer, &header, nil))
		if failure != nil && !errcode.Is(failure, protocol.RequestCodeNotSupported) { // a sidecar has no separate routes
			err = errors.Join(err, fmt.Errorf("the topic is deleted, but its route may remain: %w", failure))
		}
	}
	return deleted, err
}

// where says which brokers a change goes to: one, or all masters of a cluster or of all.
type where struct{ broker, cluster string }

func addWhereFlags(cmd *cobra.Command) *where {
	w := &where{}
	cmd.Flags().StringVar(&w.broker, "broker", "", "only the master with this broker `NAME` or address")
	cmd.Flags().StringVar(&w.cluster, "cluster", "", "only the masters of the cluster `NAME`; default: all masters")
	cmd.MarkFlagsMutuallyExclusive("broker", "cluster")
	return w
}

// each calls f for every broker, the others too when one fails.
func (w *where) each(ctx context.Context, c *client.Client, f func(addr string) error) error {
	if w.broker != "" {
		address, err := clusteradmin.MasterAddress(ctx, c, w.broker)
		if err != nil {
			return err
		}
		return f(address)
	}
	addrs, err := clusteradmin.Masters(ctx, c, w.cluster)
	for _, addr := range addrs {
		err = errors.Join(err, f(addr))
	}
	return err
}

// checkTopic returns an error if the topic is known not to exist on the brokers.
func (w *where) checkTopic(ctx context.Context, c *client.Client, topic string) error {
	route, err := admin.Route(ctx, c, topic)
	switch {
	case errors.Is(err, client.ErrTopicNotFound) && !errors.As(err, new(lookup.AwayError)):
		return fmt.Errorf("topic %q does not exist", topic)
	case err != nil:
		return err
	case w.cluster != "" && !slices.ContainsFunc(route.BrokerDatas, func(b protocol.BrokerData) bool { return b.Cluster == w.cluster }):
		return fmt.Errorf("topic %q does not exist in cluster %q", topic, w.cluster)
	case w.broker != "": // a user who may delete the topic need not be allowed to read its settings
		return w.each(ctx, c, func(address string) error {
			if _, exists, err := (brokerTopic{c, address, topic}).config(ctx); err == nil && !exists {
				return fmt.Errorf("topic %q does not exist on %s", topic, w.broker)
			}
			return nil
		})
	}
	return nil
}

func newTopicDescribe(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "describe TOPIC",
		Short:   "Show a topic's type, its queues and their offsets",
		Example: "  sluice topic describe orders",
		Args:    topicArgument,
	}
	r, asJSON := addClientFlags(cmd, s), addJSONFlag(cmd)
	cmd.RunE = r.runE(func(ctx context.Context, c *client.Client, args []string) error {
		queues, err := describeTopic(ctx, c, args[0])
		if err != nil {
			return err
		}
		if *asJSON {
			return printJSON(cmd.OutOrStdout(), queues)
		}
		rows := [][]any{{"BROKER", "QUEUE", "MIN", "MAX", "MESSAGES", "TYPE"}}
		for _, q := range queues {
			rows = append(rows, []any{q.Broker, q.Queue, q.Min, q.Max, q.Messages, cmp.Or(q.Type, "-")})
		}
		return table(cmd.OutOrStdout(), rows)
	})
	return cmd
}

// A queueExtent is the range of offsets in one queue. Max is exclusive.
type queueExtent struct {
	Topic    string `json:"topic"`
	Broker   string `json:"broker,omitempty"`
	Queue    int32  `json:"queue"`
	Min      int64  `json:"min_offset"`
	Max      int64  `json:"max_offset"`
	Messages int64  `json:"messages"`
	Type     string `json:"type,omitempty"` // of the topic on that broker
}

func describeTopic(ctx context.Context, c *client.Client, topic string) (queues []queueExtent, err error) {
	if _, err := admin.Route(ctx, c, topic); err != nil { // at a sidecar, the next request would create the topic
		return nil, err
	}
	route, err := c.Route(ctx, topic)
	if err != nil {
		return nil, err
	}
	readable := route.Read
	if len(readable) == 0 { // a write-only topic has messages too
		readable = route.Write
	}
	types := map[string]string{} // by broker name
	for _, q := range readable {
		low, err := c.MinOffset(ctx, q)
		if err != nil {
			return nil, err
		}
		high, err := c.MaxOffset(ctx, q)
		if err != nil {
			return nil, err
		}
		if _, known := types[q.BrokerName]; !known {
			types[q.BrokerName] = typeOnBroker(ctx, c, route, topic, q.BrokerName)
		}
		queues = append(queues, queueExtent{topic, q.BrokerName, q.QueueID, low, high, high - low, types[q.BrokerName]})
	}
	return queues, nil
}
