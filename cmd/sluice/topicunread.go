package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
)

// warnUnread names the consumer groups that would lose messages with a topic. A failure to find them does not
// prevent the deletion, which needs other rights.
func warnUnread(ctx context.Context, w io.Writer, c *client.Client, brokers *where, topic string) {
	const maxListed = 20
	selection := clusteradmin.Selection{Cluster: brokers.cluster}
	if brokers.broker != "" {
		selection.Addresses = []string{brokers.broker}
	}
	var unread map[string]int64
	a, err := clusteradmin.Connect(ctx, c, selection)
	if err == nil {
		unread, err = a.Unread(ctx, topic)
	}
	if err != nil {
		_, _ = fmt.Fprintln(w, "sluice: warning: cannot tell whether all messages have been read:", printable(err.Error()))
	}
	for i, group := range slices.Sorted(maps.Keys(unread)) {
		if i == maxListed {
			_, _ = fmt.Fprintf(w, "sluice: warning: %d more groups have unread messages\n", len(unread)-i)
			break
		}
		_, _ = fmt.Fprintf(w, "sluice: warning: group %s has not read %d messages of %s\n", printable(group), unread[group], topic)
	}
}
