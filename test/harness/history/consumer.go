package history

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/test/harness"
)

// A Consumer pulls from one host whenever that responds, and records what it receives.
type Consumer struct {
	name string
	seen Contents // valid after stop
	stop func()
}

// StartConsumer starts a consumer that continues after the messages it has already seen, and pauses between its polls.
func StartConsumer(t *testing.T, network sockets.Network, name, addr string, pause time.Duration, seen Contents) *Consumer {
	c := &Consumer{name: name, seen: Contents{}}
	for queue, records := range seen {
		c.seen[queue] = slices.Clone(records)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	c.stop = func() { cancel(); <-ended }
	t.Cleanup(c.stop)
	go func() {
		defer close(ended)
		_ = harness.ConnectedOn(ctx, network, func(client *remoting.Client) error {
			for ctx.Err() == nil {
				for queue := range int32(Queues) {
					c.seen[queue], _ = readQueue(ctx, client, addr, queue, c.seen[queue]) // hosts are down at times
				}
				wake.Sleep(ctx, pause)
			}
			return nil
		})
	}()
	return c
}

// Stop stops the consumer, and raises the ends of queues to what it has seen.
func (c *Consumer) Stop(ends map[int32]int64) {
	c.stop()
	for queue, records := range c.seen {
		ends[queue] = max(ends[queue], int64(len(records)))
	}
}

// Check demands that the survivor has every message that the stopped consumer saw, at the same offset.
// It returns how many there are.
func (c *Consumer) Check(t *testing.T, who string, survivor Contents) (total int) {
	t.Helper()
	for queue, records := range c.seen {
		total += len(records)
		for i, r := range records {
			if stored := survivor[queue]; i >= len(stored) {
				t.Fatalf("%s: %s delivered %s at queue %d offset %d; the survivor's queue ends at %d", who, c.name, r.key, queue, r.offset, len(stored))
			} else if stored[i] != r {
				t.Fatalf("%s: %s delivered %+v from queue %d, where the survivor has %+v", who, c.name, r, queue, stored[i])
			}
		}
	}
	return total
}
