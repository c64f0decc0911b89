package main

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/protocol"
)

// countUnfetched returns the messages that would no longer wait for some edges if those were forgotten.
func countUnfetched(ctx context.Context, c *client.Client, brokers *where, ids []string) (lost loss) {
	_, lost.err = eachFleet(ctx, c, brokers, func(broker fleet.Caller) error {
		for _, id := range ids {
			n, err := countUnfetchedAt(ctx, broker, id)
			if err != nil {
				return err
			}
			lost.messages += n
		}
		return nil
	})
	return lost
}

func countUnfetchedAt(ctx context.Context, broker fleet.Caller, id string) (int64, error) {
	listed, err := broker.ListSome(ctx, []string{id})
	keepsGroups := slices.ContainsFunc(listed, func(e fleet.Edge) bool { return e.ID == id && !e.Revoked })
	if err != nil || keepsGroups {
		return 0, err
	}
	req := protocol.NewRequest(protocol.GetAllConsumerOffset, nil, nil)
	req.AddField(protocol.FieldUnreadOfEdge, id)
	resp, err := broker(ctx, req)
	if err != nil {
		return 0, err
	}
	if err := resp.Err(); err != nil {
		return 0, err
	}
	count, ok := resp.Fields.Get(protocol.FieldUnread)
	if !ok {
		return 0, errors.New("its version does not say what waits for an edge")
	}
	return strconv.ParseInt(string(count), 10, 64)
}
