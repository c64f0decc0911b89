package monitor

import (
	"errors"
	"slices"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/serving"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/observe/brokerstats"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

// slowDisk is the duration of a write or flush from which statistics do not read the log.
const slowDisk = time.Second

// Broker is the broker's section of a Report.
type Broker struct {
	Name   string              `json:"name"`
	Status storestatus.Verdict `json:"status"`
	brokerstats.Totals
	Spool  storestatus.Spool `json:"spool"`
	Memory []membudget.Usage `json:"memory,omitempty"`
	// Edges is nil unless the broker is a master that lists edges. Probes leave it out.
	Edges *fleet.Totals `json:"edges,omitempty"`
	// Forwarding is nil unless the broker is a master that has or has had routes.
	Forwarding *routestatus.Report `json:"forwarding,omitempty"`
}

// A BrokerSource watches the broker role across role changes, which replace its engine and its spool.
type BrokerSource struct {
	name       string
	replicated bool
	store      *storestatus.Watch
	memory     func() []membudget.Usage // may be nil
	slot       *serving.Slot[serving.Broker]
}

// NewBrokerSource returns a source that reads slot. replication is nil unless the broker's store is replicated.
func NewBrokerSource(name string, slot *serving.Slot[serving.Broker], registry *health.Registry, memory func() []membudget.Usage, replication func() replica.Status) *BrokerSource {
	b := &BrokerSource{name: name, replicated: replication != nil, slot: slot, memory: memory}
	b.store = storestatus.NewWatch(storestatus.Sources{
		Stats: b.spoolStats, Parts: registry.Roles(RoleBroker), Replication: replication,
		Serving: func() bool { return !b.replicated || slot.Load().Master != nil && new(replication()).Ready() },
	})
	return b
}

// use calls f unless the broker is between roles.
func (b *BrokerSource) use(f func(serving.Broker)) {
	b.slot.Inspect(func(part serving.Broker) {
		if part.Engine != nil {
			f(part)
		}
	})
}

func (b *BrokerSource) spoolStats() spool.Stats {
	stats := spool.Stats{DiskFree: -1}
	b.use(func(part serving.Broker) { stats = part.Spool.Stats() })
	return stats
}

// forwarding returns the report on the broker's routes, or nil.
func (b *BrokerSource) forwarding() (r *routestatus.Report) {
	b.use(func(part serving.Broker) {
		if part.Router != nil {
			r = part.Router.Status()
		}
		// The routes stop with the spool. Only the broker's own report can tell a role change from a stop.
		if r != nil && errors.Is(part.Spool.Writable(), spool.ErrClosed) {
			r = nil
		}
	})
	return r
}

// edges sums up the list of edges, or returns nil if that is empty.
func (b *BrokerSource) edges() (totals *fleet.Totals) {
	b.use(func(part serving.Broker) {
		if part.Master == nil {
			return
		}
		if edges := part.Master.Edges().List(); len(edges) > 0 {
			totals = new(fleet.Sum(fleet.Triage(edges)))
		}
	})
	return totals
}

// forwardingErr returns an error while a route of the broker has a backlog that does not move.
func (b *BrokerSource) forwardingErr() (err error) {
	b.use(func(part serving.Broker) {
		if part.Router != nil {
			err = part.Router.Forwarding()
		}
	})
	return err
}

// withRoutes returns the problems of a broker's store and those of its routes, whose report repeats some of the former.
func withRoutes(store health.List, routes *routestatus.Report) health.List {
	if routes == nil {
		return store
	}
	repeated := func(p health.Problem) bool {
		return slices.ContainsFunc(store, func(q health.Problem) bool { return p.Code == q.Code && p.Subject == q.Subject })
	}
	return health.Gather(store, slices.DeleteFunc(slices.Clone(routes.Health), repeated))
}

// read returns the report on the store, and the engine's statistics, which are zero between roles.
func (b *BrokerSource) read(detail brokerstats.Detail) (*storestatus.Report, *brokerstats.Reading) {
	store, reading := b.store.Report(), new(brokerstats.Reading)
	if store.Spool.Busy >= slowDisk {
		detail &^= brokerstats.Ages
	}
	b.use(func(part serving.Broker) { reading = part.Engine.Statistics(detail) })
	return store, reading
}
