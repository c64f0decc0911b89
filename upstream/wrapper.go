package upstream

import (
	"context"

	"github.com/sluicemq/sluice/upstream/forward"
)

// A driver is a forward.Driver with its forward.Core.
type driver interface {
	forward.Sender
	Send(ctx context.Context, b forward.Batch) (accepted int, err error)
}

// A wrapper makes a Pipeliner of a driver. RocketMQ and NATS embed it.
type wrapper struct{ sender driver }

// wrap takes the results of a driver's constructor.
func wrap(d driver, err error) (Pipeliner, error) {
	if err != nil {
		return nil, err
	}
	return wrapper{d}, nil
}

// Run keeps the connections until ctx ends.
func (w wrapper) Run(ctx context.Context) error { return w.sender.Run(ctx) }

// Reset drops all connections, and with Resolve what was learned of where the servers are.
func (w wrapper) Reset(r Remedy) { w.sender.Reset(forward.Remedy(r)) }

// Stats counts what was sent.
func (w wrapper) Stats() Stats { return publicStats(w.sender.Stats()) }

// UseLedger gives the sender its identity and memory. It is called before any other method.
func (w wrapper) UseLedger(l *Ledger) { w.sender.Features().UseLedger(l.core()) }

// Send delivers a batch and waits for its result; see Sender.
func (w wrapper) Send(ctx context.Context, b Batch) (accepted int, err error) {
	accepted, err = w.sender.Send(ctx, b.core())
	return accepted, publicError(err)
}

// Start sends a batch; see Pipeliner.
func (w wrapper) Start(ctx context.Context, b Batch) Pending {
	return publicPending{w.sender.Start(ctx, b.core())}
}

// Queues is the number of queues that can be written upstream; 0 if it has no queues or does not know the topic.
func (w wrapper) Queues(ctx context.Context, topic string) (int, error) {
	features := w.sender.Features()
	return features.QueuesOf(ctx, topic)
}
