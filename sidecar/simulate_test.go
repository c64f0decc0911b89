package sidecar

import (
	"context"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/simulate"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

// A meteredScript counts messages as on the wire with the size that they are stored with.
type meteredScript struct {
	*script
	wire atomic.Uint64
}

func (m *meteredScript) Stats() forward.Stats { return forward.Stats{WireBytes: m.wire.Load()} }

func (m *meteredScript) Start(ctx context.Context, b forward.Batch) forward.Pending {
	return m.lockstep.Start(ctx, b, m.send)
}

func (m *meteredScript) send(ctx context.Context, b forward.Batch) (int, error) {
	n, err := m.script.send(ctx, b)
	for i := range n {
		m.wire.Add(uint64(b.Messages[i].StoreSize))
	}
	return n, err
}

// A rehearsal plays a scenario on a real sidecar, in virtual time. Streams are named as their topic.
type rehearsal struct {
	*instance
	scenario simulate.Scenario
	up       *meteredScript
	refused  map[string]int64
	noise    *rand.ChaCha8
}

func newRehearsal(t *testing.T, s simulate.Scenario) *rehearsal {
	r := &rehearsal{scenario: s, up: &meteredScript{script: newScript(down)}, refused: map[string]int64{}, noise: rand.NewChaCha8([32]byte{})}
	dir := t.TempDir()
	disk, err := faultfs.New(dir) // it does not wait for a device
	if err != nil {
		t.Fatal(err)
	}
	disk.SetFree(500e9)
	r.instance = start(t, dir, map[string]forward.Sender{"core": r.up}, func(o *setup) {
		o.RocketMQ, o.HTTP, o.DefaultQueues = RocketMQDoor{}, HTTPDoor{}, 1
		o.Spool.FS, o.Spool.MaxBytes, o.Spool.SegmentBytes, o.Spool.PackQueues = disk, s.Store.Bytes, s.Store.SegmentBytes, true
		for _, f := range s.Flows {
			o.Spool.CompressBacklog = f.StoreRatio > 0
			o.Streams.Policies = append(o.Streams.Policies, f.Policy)
		}
		u := o.Upstreams["core"]
		u.Backoff = forward.Backoff{Min: time.Second, Max: time.Second, Random: func() float64 { return 0.7 }}
		u.Profiles = map[string]lanes.Profile{lanes.DefaultProfile: {Rate: s.Links[0].Rate}}
		o.Upstreams["core"] = u
	})
	synctest.Wait()
	return r
}

// second sends the traffic of one, and returns the streams at its end.
func (r *rehearsal) second() []streams.StreamStatus {
	for _, f := range r.scenario.Flows {
		for range int(f.Rate) {
			m := message.Message{Body: make([]byte, int(f.RecordBytes)-simulate.RecordOverhead)}
			_, _ = r.noise.Read(m.Body[:int(float64(len(m.Body))/max(f.StoreRatio, 1))])
			if _, err := r.sidecar.engine.Put(r.t.Context(), f.Policy.Name, netip.AddrPort{}, []message.Message{m}); err != nil {
				r.refused[f.Policy.Name]++
			}
		}
	}
	time.Sleep(time.Second)
	synctest.Wait()
	all := slices.DeleteFunc(r.sidecar.router.Streams.Status().Streams, func(s streams.StreamStatus) bool { return s.Name == streams.GapStream })
	return all[:len(r.scenario.Flows)]
}

func (r *rehearsal) near(what string, seen, predicted, tolerance float64) {
	r.t.Helper()
	if r.t.Logf("%s: %.0f, predicted %.0f", what, seen, predicted); math.Abs(seen-predicted) > tolerance {
		r.t.Errorf("%s is off by more than %.0f", what, tolerance)
	}
}

func (r *rehearsal) outage(p *simulate.Prediction) {
	seconds, written := p.Offline.Seconds(), r.spool.Stats().WrittenBytes
	lasted := make([]float64, len(p.Streams))
	var all []streams.StreamStatus
	for range int(seconds) {
		all = r.second()
		for i, s := range all {
			if r.refused[s.Name] == 0 && len(s.Lost) == 0 {
				lasted[i]++
			}
		}
	}
	for i, o := range p.Streams {
		tolerance := 0.2 * o.Rate * seconds // the store gives messages up in leaps
		if o.FullAfter == nil {
			o.FullAfter, tolerance = &p.Offline, 0
		}
		r.near(o.Stream+": seconds until full", lasted[i], o.FullAfter.Seconds(), tolerance/o.Rate/2)
		r.near(o.Stream+": refused", float64(r.refused[o.Stream]), float64(o.Refused), tolerance)
		r.near(o.Stream+": dropped", float64(all[i].Accepted-all[i].Messages), float64(o.Dropped), tolerance)
	}
	// The spool counts bytes, not pages, and only its own.
	r.near("bytes written", float64(r.spool.Stats().WrittenBytes-written), float64(p.Flash.Total()), 0.6*float64(p.Flash.Total()))
}

func (r *rehearsal) drain(p *simulate.Prediction) {
	r.up.rejudge(nil)
	took, predicted := 0.0, p.Drain.Seconds()
	for waiting := true; waiting && took < 2*predicted; took++ {
		waiting = false
		for i, s := range r.second() {
			waiting = waiting || float64(s.Messages) > p.Streams[i].Rate
		}
	}
	r.near("seconds of draining", took, predicted, 0.4*predicted)
}

func TestSimulationPredictsARealSidecar(t *testing.T) {
	fixture.Slow(t)
	flow := func(name string, rate float64, p streams.Policy) simulate.Flow {
		p.Name, p.Topics = name, []string{name}
		return simulate.Flow{Policy: p, Rate: rate, RecordBytes: 4000, Links: []string{"core"}}
	}
	halved := func(f simulate.Flow) []simulate.Flow {
		f.StoreRatio = 2
		return []simulate.Flow{f}
	}
	for name, flows := range map[string][]simulate.Flow{
		"streams fill": {
			flow("events", 1, streams.Policy{}), flow("orders", 1, streams.Policy{MaxMessages: 50}),
			flow("telemetry", 6, streams.Policy{MaxBytes: 500e3, WhenFull: streams.DropOldest}), flow("positions", 1, streams.Policy{TTL: 40 * time.Second}),
		},
		"the store sheds":                  {flow("events", 1, streams.Policy{}), flow("telemetry", 7, streams.Policy{WhenFull: streams.DropOldest})},
		"the store compresses and refuses": halved(flow("orders", 10, streams.Policy{})),
		"the store compresses and sheds":   halved(flow("telemetry", 10, streams.Policy{WhenFull: streams.DropOldest})),
		"the store refuses":                {flow("events", 2, streams.Policy{}), flow("orders", 4, streams.Policy{})},
	} {
		t.Run(name, func(t *testing.T) {
			s := simulate.Scenario{
				Offline: 2 * time.Minute, Store: simulate.Store{Bytes: 2 << 20, SegmentBytes: 64 << 10},
				Flows: flows, Links: []simulate.Link{{Name: "core", Rate: 70e3}},
			}
			p, err := simulate.Predict(s)
			if err != nil {
				t.Fatal(err)
			}
			fixture.Bubble(t, func(t *testing.T) {
				r := newRehearsal(t, s)
				r.outage(p)
				r.drain(p)
			})
		})
	}
}
