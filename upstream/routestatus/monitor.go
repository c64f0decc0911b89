// Package routestatus says what is true of a store and its routes: one Report from their parts, as text and as
// Prometheus metrics, and whether they are ready and get on. The parts decide what is a problem; this package only lists them.
//
// Probes must answer while the disk hangs, so a part's Status must not wait for a lock that is held across disk
// I/O.
package routestatus

import (
	"context"
	"errors"
	"iter"
	"math"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

// Sources are what a Monitor asks, concurrently. None but the spool may wait for a disk.
// A function that is nil stands for a part that has nothing to say.
type Sources struct {
	Edge  string
	Spool interface {
		Stats() spool.Stats
		Dispatched() int64
		Queues() iter.Seq[*spool.Queue]
	}
	Lanes interface {
		Status() lanes.Status
		Progressing() error
	}
	Streams     func() streams.Status
	Policy      func(topic string) *streams.Policy
	DeadLetters func() deadletters.Status
	Delayed     func() Delayed
	Upcoming    func() Upcoming
	Unrouted    func() []UnroutedTopic
	Replication func() replica.Status
	// Health has the problems that parts report themselves. Default: those of Spool and Lanes.
	Health health.Part
}

func ask[T any](source func() T) (answer T) {
	if source != nil {
		answer = source()
	}
	return answer
}

func (s Sources) ownParts() health.Func {
	return func() (found []health.Problem) {
		for _, source := range []any{s.Spool, s.Lanes} {
			if part, ok := source.(health.Part); ok {
				found = append(found, part.Problems()...)
			}
		}
		return found
	}
}

// A Monitor makes reports. Its methods may be called concurrently, and before Run.
type Monitor struct {
	from   Sources
	booted time.Time
	store  *storestatus.Watch
	lanes  laneSharer
	inflow atomic.Pointer[map[string]float64] // messages per second, by topic
}

// New makes a Monitor and starts nothing.
func New(from Sources) *Monitor {
	return newMonitor(from, storestatus.Sources{Stats: from.Spool.Stats})
}

// NewStandby returns the Monitor of a replicated store that accepts no messages. It does not use from.Spool or
// from.Lanes, and needs no Run.
func NewStandby(from Sources, stats func() spool.Stats) *Monitor {
	from.Lanes = nil
	return newMonitor(from, storestatus.Sources{Stats: stats, Serving: func() bool { return false }})
}

func newMonitor(from Sources, store storestatus.Sources) *Monitor {
	store.Parts, store.Replication = from.Health, from.Replication
	if from.Health == nil {
		store.Parts = from.ownParts()
	}
	if from.Lanes != nil {
		store.Progressing = from.Lanes.Progressing
	}
	m := &Monitor{from: from, booted: time.Now(), store: storestatus.NewWatch(store)}
	m.inflow.Store(new(map[string]float64))
	return m
}

// sampleInterval is the time over which one sample of inflow is taken.
const sampleInterval = 10 * time.Second

// Run measures how fast topics grow, for estimates of drain time, until ctx ends.
func (m *Monitor) Run(ctx context.Context) error {
	position, ends, at := m.from.Spool.Dispatched(), m.ends(), time.Now()
	var samples [3]map[string]float64 // the newest first
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-wake.Tick(sampleInterval):
		}
		inflow := map[string]float64{}
		if now := m.from.Spool.Dispatched(); now != position {
			before := ends
			position, ends = now, m.ends()
			for topic, end := range ends {
				if grown := end - before[topic]; grown > 0 {
					inflow[topic] = float64(grown) / time.Since(at).Seconds()
				}
			}
		}
		at, samples = time.Now(), [3]map[string]float64{inflow, samples[0], samples[1]}
		m.inflow.Store(new(median(samples)))
	}
}

// median keeps one burst from passing for a rate that the lanes could never catch up with.
func median(samples [3]map[string]float64) map[string]float64 {
	middle := map[string]float64{}
	for _, sample := range samples {
		for topic := range sample {
			a, b, c := samples[0][topic], samples[1][topic], samples[2][topic]
			if rate := max(min(a, b), min(max(a, b), c)); rate > 0 {
				middle[topic] = rate
			}
		}
	}
	return middle
}

func (m *Monitor) ends() map[string]int64 {
	ends := map[string]int64{}
	for q := range m.from.Spool.Queues() {
		ends[q.Topic()] += q.DispatchedMax()
	}
	return ends
}

// Progressing returns an error when a restart is the best that can be done: the disk
// hangs, a flush has failed, or the dispatcher or a lane is wedged. An upstream that is
// away and a spool that is full are never a reason. A hung disk delays it by 5 s.
func (m *Monitor) Progressing() error { return m.store.Progressing() }

// Ready returns nil while the role is progressing and its spool takes messages.
func (m *Monitor) Ready() error { return m.store.Ready() }

// Report asks all parts.
func (m *Monitor) Report() *Report { return m.report(m.addLanes) }

// addLanes reads the lanes into r, and notes their problems.
func (m *Monitor) addLanes(r *Report) {
	var status lanes.Status
	if m.from.Lanes != nil {
		status = m.from.Lanes.Status()
	}
	r.addLanes(status, *m.inflow.Load())
	r.ofRoutes = status.Problems()
}

func (m *Monitor) report(addLanes func(*Report)) *Report {
	// Each place is read before those that its messages move on to, so a message may count twice but is never
	// missed. One that is in the log meanwhile shows as its growth beyond dispatched.
	dispatched := int64(math.MaxInt64)
	if m.from.Spool != nil {
		if s, ok := m.from.Spool.(*spool.Spool); ok { // a substitute has no dispatcher
			s.CatchUp()
		}
		dispatched = m.from.Spool.Dispatched()
	}
	delayed, upcoming, table := ask(m.from.Delayed), ask(m.from.Upcoming), ask(m.from.Streams)
	store := m.store.Report()
	st := store.Stats
	unrouted, unroutedNames := sumUnrouted(ask(m.from.Unrouted))
	r := &Report{
		Edge: m.from.Edge, Time: time.Now().UTC(), Uptime: time.Since(m.booted),
		Unsorted: max(st.MaxOffset-st.DispatchedOffset, 0), Streams: table.Streams, Gaps: Gaps{table.Gaps, table.GapsWaiting, table.Error},
		Unrouted: unrouted, Replication: store.Replication, Spool: store.Spool,
	}
	addLanes(r)
	r.DeadLetters = ask(m.from.DeadLetters) // after the lanes, for the same reason
	r.addDelayed(delayed)
	if m.from.Policy != nil {
		r.FullIn = r.untilFull(m.from.Policy)
	}
	if r.Forwards() {
		r.Undelivered = new(r.countUndelivered(upcoming, st.MaxOffset > min(dispatched, st.DispatchedOffset)))
	}
	r.AddProblems(store.Health, table, r.DeadLetters, r.ofRoutes, unroutedNames)
	return r
}

// Forwarding returns an error while a lane has a backlog that does not move.
func (m *Monitor) Forwarding() error {
	if m.from.Lanes == nil {
		return nil
	}
	for _, l := range m.from.Lanes.Status().Lanes {
		if halted(&l) {
			return errors.New(lanes.Status{Lanes: []lanes.LaneStatus{l}}.Problems()[0].Cause)
		}
	}
	if ask(m.from.DeadLetters).Full {
		return deadletters.ErrFull
	}
	return nil
}
