//go:build system

package crash

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/wake"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/test/harness"
)

// A consumer pulls from one host whenever that responds, and records what it receives.
type consumer struct {
	host *host
	seen contents // valid after stop
	stop func()
}

// startConsumer starts a consumer that continues after the messages it has already seen.
func startConsumer(t *testing.T, h *host, seen contents) *consumer {
	c := &consumer{host: h, seen: contents{}}
	for queue, records := range seen {
		c.seen[queue] = slices.Clone(records)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	c.stop = func() { cancel(); <-ended }
	t.Cleanup(c.stop)
	go func() {
		defer close(ended)
		_ = harness.Connected(ctx, func(client *remoting.Client) error {
			for ctx.Err() == nil {
				for queue := range int32(queues) {
					c.seen[queue], _ = readQueue(ctx, client, h.RocketMQ, queue, c.seen[queue]) // hosts are down at times
				}
				wake.Sleep(ctx, 5*time.Millisecond)
			}
			return nil
		})
	}()
	return c
}

// check demands that the survivor has every message that the stopped consumer saw, at the same offset.
// It returns how many there are.
func (c *consumer) check(t *testing.T, who string, survivor contents) (total int) {
	t.Helper()
	for queue, records := range c.seen {
		total += len(records)
		for i, r := range records {
			if stored := survivor[queue]; i >= len(stored) {
				t.Fatalf("%s: %s delivered %s at queue %d offset %d; the survivor's queue ends at %d", who, c.host.Name, r.key, queue, r.offset, len(stored))
			} else if stored[i] != r {
				t.Fatalf("%s: %s delivered %+v from queue %d, where the survivor has %+v", who, c.host.Name, r, queue, stored[i])
			}
		}
	}
	return total
}
