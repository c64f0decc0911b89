package sidecar

import (
	"context"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/internal/commands/expiry"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/edge"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
	"github.com/sluicemq/sluice/upstream/undelivered"
)

// forwarding has the parts that take the messages of a spool to upstreams. A Sidecar and a Router share them.
type forwarding struct {
	spool   *spool.Spool
	engine  *broker.Broker
	edge    *edge.Edge
	streams *streams.Table
	letters *deadletters.Store
	lanes   *lanes.Set
	monitor *status.Monitor
	expiry  *expiry.Judge // nil in a broker

	unrouted unroutedTopics
	// inBroker marks the parts of a Router, whose engine may not create the topics of gap records and notices by itself.
	inBroker bool

	settings atomic.Pointer[Settings]
	features atomic.Pointer[map[string]forward.Features] // of the senders, by upstream
}

// attachSenders gives the senders of new settings their ledgers, and returns what each can do.
func (s *forwarding) attachSenders(upstreams map[string]Upstream) map[string]forward.Features {
	features := map[string]forward.Features{}
	for name, u := range upstreams {
		s.edge.Attach(name, u.Sender)
		features[name] = u.Sender.Features()
	}
	s.features.Store(&features)
	return features
}

// laneOptions returns the options that a sidecar's lanes and a broker's have in common.
func (s *forwarding) laneOptions(o Options) lanes.Options {
	return lanes.Options{
		Settings: lanes.Settings{Rules: o.Lanes, Upstreams: o.Upstreams},
		Dir:      filepath.Join(o.Dir, "lanes"), FS: o.FS, Logger: o.Logger, DelayLevels: o.DelayLevels, Handover: o.Replication != nil,
		Streams: s.streams, Policy: s.policy, GaveUp: s.streams.GaveUp, Letters: s.letters, Defer: s.letters.Defer,
		Reject: s.letters.Reject, LeftoverSpace: s.letters.HasLeftoverSpace, Ledger: s.edge.Ledger, CopyAt: s.edge.CopyAt,
		Age:      s.certainAge,
		Accepted: func() int64 { return s.engine.Totals().Stored },
		Delayed:  s.engine.Delays().PendingByTopic,
		HasTopic: func(topic string) bool {
			_, exists := s.engine.Topics().Get(topic)
			return exists
		},
		Report: func() (health.List, undelivered.Summary) {
			r := s.monitor.Snapshot()
			return r.Health, r.Remaining()
		},
	}
}

func (s *forwarding) certainAge(logOffset int64) time.Duration {
	return s.streams.Age(logOffset).Certain
}

func (s *forwarding) policy(topic string) *streams.Policy { return s.streams.Of(topic).Policy() }

// ensureTopic creates a topic for the parts' own messages, unless the engine does.
func (s *forwarding) ensureTopic(name string) (err error) {
	if s.inBroker {
		_, err = s.engine.Topics().Ensure(protocol.TopicConfig{TopicName: name, ReadQueueNums: 1, WriteQueueNums: 1, Perm: protocol.PermRead | protocol.PermWrite})
	}
	return err
}

// start runs the parts in group until ctx ends.
func (s *forwarding) start(ctx context.Context, group *errgroup.Group) {
	group.Go(func() error { return s.streams.Run(ctx) })
	group.Go(func() error { return s.lanes.Run(ctx) })
	group.Go(func() error { return s.letters.Run(ctx) })
	group.Go(func() error { return s.monitor.Run(ctx) })
}

// mount adds the operator calls about upstreams, dead letters and gaps.
func (s *forwarding) mount(mux *http.ServeMux) {
	s.streams.Mount(mux)
	mux.Handle("POST /v1/reconcile", control.Handle(s.reconcile))
	s.lanes.Mount(mux)
	s.letters.Mount(mux)
}
