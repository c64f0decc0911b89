package clusteradmin

import (
	"context"
	"errors"
)

// Unread returns the lag in a topic of each group that has an offset there, on any broker, and is behind.
// If no group has an offset, the topic's messages are unread by the group "".
func (a *Admin) Unread(ctx context.Context, topic string) (map[string]int64, error) {
	brokers, unreachable := a.snapshots(ctx)
	readers := map[string]bool{}
	for _, b := range brokers {
		for group, topics := range b.offsets {
			if topics[topic] != nil {
				readers[group] = true
			}
		}
	}
	if len(readers) == 0 {
		readers[""] = true
	}
	unread := map[string]int64{}
	for _, b := range brokers {
		for group := range readers {
			queues, err := b.lag(ctx, group, topic)
			if err != nil {
				return unread, errors.Join(unreachable, b.failed(err))
			}
			for _, q := range queues {
				if q.Lag > 0 {
					unread[group] += q.Lag
				}
			}
		}
	}
	return unread, unreachable
}
