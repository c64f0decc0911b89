package upstream

import (
	"context"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/jetstream"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

// Adapt returns s as a sidecar's forwarders use it. Programs that implement or call a Sender do not need it.
func Adapt(s Sender) forward.Sender {
	switch s := s.(type) {
	case *RocketMQ:
		return s.driver
	case *NATS:
		return s.driver
	case wrapper:
		return s.sender
	}
	return adapter{s}
}

// An adapter makes a forward.Sender of a user's Sender, which keeps its own delivery state.
type adapter struct{ sender Sender }

func (a adapter) Run(ctx context.Context) error { return a.sender.Run(ctx) }
func (a adapter) Reset(r forward.Remedy)        { a.sender.Reset(Remedy(r)) }
func (a adapter) Stats() forward.Stats          { return a.sender.Stats().core() }

func (a adapter) Start(ctx context.Context, b forward.Batch) forward.Pending {
	if b.Sending != nil {
		b.Sending()
	}
	if pipeliner, ok := a.sender.(Pipeliner); ok {
		return corePending{pipeliner.Start(ctx, publicBatch(b))}
	}
	accepted, err := a.sender.Send(ctx, publicBatch(b))
	return forward.Result{Accepted: accepted, Err: coreError(err)}
}

// Features finds the optional methods of the Sender, such as those of a RocketMQ or NATS that it embeds.
func (a adapter) Features() forward.Features {
	f := forward.Features{Queues: a.sender.Queues}
	_, f.Pipelined = a.sender.(Pipeliner)
	f.Reports, _ = a.sender.(fleet.Sender)
	if s, ok := a.sender.(interface{ link() *link.Link }); ok {
		f.Link = s.link()
	}
	if s, ok := a.sender.(interface{ Destination() string }); ok {
		f.Destination = s.Destination()
	}
	if s, ok := a.sender.(interface{ UseLedger(*Ledger) }); ok {
		f.UseLedger = func(l *forward.Ledger) { s.UseLedger((*Ledger)(l)) }
	}
	if s, ok := a.sender.(interface{ Probe(context.Context) error }); ok {
		f.Probe = s.Probe
	}
	if s, ok := a.sender.(interface {
		Verify(context.Context, string) error
	}); ok {
		f.Verify = s.Verify
	}
	if s, ok := a.sender.(interface{ CanDelay() bool }); ok {
		f.CanDelay = s.CanDelay
	}
	if s, ok := a.sender.(Rerouter); ok {
		f.Rerouted = s.Rerouted
	}
	if s, ok := a.sender.(interface{ ExpectReplies(string) error }); ok {
		f.ExpectReplies = s.ExpectReplies
	}
	switch s := a.sender.(type) {
	case rocketmq.ClientSharer:
		f.Downlinks = rocketmq.NewFetcher(s)
	case jetstream.Dialer:
		f.Downlinks = jetstream.NewFetcher(s)
	}
	return f
}

func (w wrapper) link() *link.Link { return w.sender.Features().Link }
