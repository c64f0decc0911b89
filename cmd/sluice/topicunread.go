package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
)

// warnUnread names the consumer groups that would lose messages with a topic. A failure to find them does not
// prevent the deletion, which needs other rights.
func warnUnread(ctx context.Context, w io.Writer, c *client.Client, brokers *where, topic string) {
	const maxListed = 20
	selection := clusteradmin.Selection{Cluster: brokers.cluster}
	if brokers.broker != "" {
		_ = brokers.each(ctx, c, func(address string) error { // the deletion reports an unknown name
			selection.Addresses = append(selection.Addresses, address)
			return nil
		})
	}
	unread := findUnread(ctx, w, c, selection, topic)
	delete(unread, "") // the confirmation says that all messages are deleted
	for i, group := range slices.Sorted(maps.Keys(unread)) {
		if i == maxListed {
			_, _ = fmt.Fprintf(w, "sluice: warning: %d more groups have unread messages\n", len(unread)-i)
			break
		}
		_, _ = fmt.Fprintf(w, "sluice: warning: group %s has not read %d messages of %s\n", printable(group), unread[group], topic)
	}
}

// countUnread returns what the deletion of a topic would destroy at the brokers.
func (w *where) countUnread(ctx context.Context, c *client.Client, topic string) (lost loss) {
	lost.err = w.each(ctx, c, func(addr string) error {
		n, err := brokerTopic{c, addr, topic}.countUnread(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", addr, err)
		}
		lost.messages += n
		return nil
	})
	return lost
}

// countUnread asks the broker, because only it knows what its routes have forwarded. Apache's has no routes.
func (t brokerTopic) countUnread(ctx context.Context) (int64, error) {
	req := protocol.NewRequest(protocol.GetTopicStatsInfo, &protocol.TopicRequest{Topic: t.name}, nil)
	req.AddField(protocol.FieldUnread, "true")
	resp, err := t.c.CallOK(ctx, t.addr, req)
	if errcode.Is(err, protocol.TopicNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	if count, ok := resp.Fields.Get(protocol.FieldUnread); ok {
		return strconv.ParseInt(string(count), 10, 64)
	}

	var stats protocol.TopicStatsTable
	if err := protocol.Unmarshal(resp.Body, &stats); err != nil {
		return 0, err
	}
	var stored int64
	for _, q := range stats.OffsetTable {
		stored += q.MaxOffset - q.MinOffset
	}
	var info protocol.KVTable
	if err := t.fetch(ctx, protocol.GetBrokerRuntimeInfo, nil, &info); err != nil {
		return 0, err
	}
	if stored > 0 && strings.HasPrefix(info.Table["brokerVersionDesc"], "sluice") {
		return 0, fmt.Errorf("it stores %s, and its version does not say how many it has forwarded", messageCount(stored))
	}
	return t.unread(ctx, 0, int32(len(stats.OffsetTable)))
}

// warnReordering warns if plans, which are not saved yet, change the write queues of a FIFO topic that has unread
// messages. A plan without queues deletes the topic. A failure to find out does not prevent the change.
func warnReordering(ctx context.Context, w io.Writer, c *client.Client, topic string, plans []topicPlan, newType string) {
	after := map[string]protocol.TopicConfig{}
	addrs, _ := clusteradmin.Masters(ctx, c, "") // --broker needs no name server
	for _, p := range plans {
		after[p.addr] = p.config
		addrs = append(addrs, p.addr)
	}
	addrs = slices.Compact(slices.Sorted(slices.Values(addrs)))
	var fifo, resized, remains, toggled, staysWritable bool
	for _, addr := range addrs {
		old, exists, _ := brokerTopic{c, addr, topic}.config(ctx) // findUnread reports a broker that fails
		next, planned := after[addr]
		if !planned {
			next = old
		}
		fifo = fifo || typeOf(old) == protocol.TopicFIFO || exists && newType == protocol.TopicFIFO
		resized = resized || next.WriteQueueNums != old.WriteQueueNums
		remains = remains || next.WriteQueueNums > 0
		toggled = toggled || (old.Perm^next.Perm)&protocol.PermWrite != 0
		staysWritable = staysWritable || old.Perm&next.Perm&protocol.PermWrite != 0
	}
	// No message group moves if all brokers delete the topic, or all stop or resume writes.
	moves := resized && remains || toggled && staysWritable
	if !fifo || !moves {
		return
	}
	unread := findUnread(ctx, w, c, clusteradmin.Selection{Addresses: addrs}, topic)
	if len(unread) == 0 {
		return
	}
	backlog := "for these consumer groups: " + strings.Join(slices.Sorted(maps.Keys(unread)), ", ")
	if unread[""] > 0 {
		// A sidecar, which is its own name server, also stores the messages that it has forwarded.
		if _, err := c.CallOK(ctx, addrs[0], protocol.NewRequest(protocol.GetBrokerClusterInfo, nil, nil)); err == nil {
			return
		}
		backlog = "that no consumer group has read"
	}
	_, _ = fmt.Fprintf(w, "sluice: warning: FIFO topic %s has a backlog %s. A change of its write queues moves message groups to other queues, "+
		"where new messages can overtake the backlog. To keep the order, pause the producers until 'sluice group lag' shows 0.\n", topic, printable(backlog))
}

// findUnread returns what clusteradmin's Unread finds at the selected brokers, and writes a warning if any of them fails.
func findUnread(ctx context.Context, w io.Writer, c *client.Client, selection clusteradmin.Selection, topic string) (unread map[string]int64) {
	a, err := clusteradmin.Connect(ctx, c, selection)
	if err == nil {
		unread, err = a.Unread(ctx, topic)
	}
	if err != nil {
		_, _ = fmt.Fprintln(w, "sluice: warning: cannot tell whether all messages have been read:", printable(err.Error()))
	}
	return unread
}
