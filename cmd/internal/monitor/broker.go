package monitor

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/brokerstats"
	"github.com/sluicemq/sluice/internal/health"
	"github.com/sluicemq/sluice/internal/membudget"
	"github.com/sluicemq/sluice/internal/replica"
	"github.com/sluicemq/sluice/internal/storestatus"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/spool"
)

// slowDisk is the duration of a write or flush from which statistics do not read the log.
const slowDisk = time.Second

// Broker is the broker's section of a Report.
type Broker struct {
	Name   string         `json:"name"`
	Status status.Verdict `json:"status"`
	brokerstats.Totals
	Spool  status.Spool      `json:"spool"`
	Memory []membudget.Usage `json:"memory,omitempty"`
}

// An Engine is a broker.Broker or a broker.Standby.
type Engine interface {
	health.Part
	Statistics(brokerstats.Detail) *brokerstats.Reading
}

// A BrokerSource watches the broker role across role changes, which replace its engine and its spool.
type BrokerSource struct {
	name       string
	replicated bool
	store      *storestatus.Watch
	memory     func() []membudget.Usage // may be nil
	serving    atomic.Bool
	registry   *health.Registry
	unregister func() // removes engine and spool from registry

	mu     sync.RWMutex // read-locked while engine or spool is in use; readers never wait for it
	engine Engine       // nil between roles
	spool  *spool.Spool
}

// NewBrokerSource returns a source without an engine. replication is nil unless the broker's store is replicated.
func NewBrokerSource(name string, registry *health.Registry, memory func() []membudget.Usage, replication func() replica.Status) *BrokerSource {
	b := &BrokerSource{name: name, replicated: replication != nil, registry: registry, memory: memory}
	b.store = storestatus.NewWatch(storestatus.Sources{
		Stats: b.spoolStats, Parts: registry.Roles(RoleBroker), Replication: replication,
		Serving: func() bool { return !b.replicated || b.serving.Load() && new(replication()).Ready() },
	})
	return b
}

// Attach reports on an engine and its spool until Detach. serving is false for a standby.
func (b *BrokerSource) Attach(engine Engine, sp *spool.Spool, serving bool) {
	b.serving.Store(serving)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.engine != nil {
		b.unregister()
	}
	b.engine, b.spool = engine, sp
	if engine != nil {
		b.unregister = b.registry.Add(RoleBroker, sp, engine)
	}
}

// Detach returns when the engine and its spool are no longer in use.
func (b *BrokerSource) Detach() { b.Attach(nil, nil, false) }

// use calls f unless the broker is between roles.
func (b *BrokerSource) use(f func()) {
	if b.mu.TryRLock() {
		defer b.mu.RUnlock()
		if b.engine != nil {
			f()
		}
	}
}

func (b *BrokerSource) spoolStats() spool.Stats {
	stats := spool.Stats{DiskFree: -1}
	b.use(func() { stats = b.spool.Stats() })
	return stats
}

// read returns the report on the store, and the engine's statistics, which are zero between roles.
func (b *BrokerSource) read(detail brokerstats.Detail) (*storestatus.Report, *brokerstats.Reading) {
	store, reading := b.store.Report(), new(brokerstats.Reading)
	if store.Spool.Busy >= slowDisk {
		detail &^= brokerstats.Ages
	}
	b.use(func() { reading = b.engine.Statistics(detail) })
	return store, reading
}
