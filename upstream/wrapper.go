package upstream

import (
	"context"

	"github.com/sluicemq/sluice/internal/forward"
)

// A driver is a forward.Driver with its forward.Core.
type driver interface {
	forward.Sender
	Send(ctx context.Context, b forward.Batch) (accepted int, err error)
}

// A wrapper makes a Pipeliner of a driver that needs no exported methods of its own.
type wrapper struct{ driver driver }

// wrap takes the results of a driver's constructor.
func wrap(d driver, err error) (Pipeliner, error) {
	if err != nil {
		return nil, err
	}
	return wrapper{d}, nil
}

func (w wrapper) Run(ctx context.Context) error { return w.driver.Run(ctx) }
func (w wrapper) Reset(r Remedy)                { w.driver.Reset(forward.Remedy(r)) }
func (w wrapper) Stats() Stats                  { return publicStats(w.driver.Stats()) }

// UseLedger gives the sender its identity and memory. It is called before any other method.
func (w wrapper) UseLedger(l *Ledger) { w.driver.Features().UseLedger(l.core()) }

func (w wrapper) Send(ctx context.Context, b Batch) (accepted int, err error) {
	accepted, err = w.driver.Send(ctx, b.core())
	return accepted, publicError(err)
}

func (w wrapper) Start(ctx context.Context, b Batch) Pending {
	return publicPending{w.driver.Start(ctx, b.core())}
}

func (w wrapper) Queues(ctx context.Context, topic string) (int, error) {
	features := w.driver.Features()
	return features.QueuesOf(ctx, topic)
}
