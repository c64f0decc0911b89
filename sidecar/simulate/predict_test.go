package simulate

import (
	"math"
	"testing"
	"time"

	"github.com/sluicemq/sluice/upstream/streams"
)

// outage is 1000 s in which each stream gets 10 messages of 1000 bytes a second.
func outage(policies ...streams.Policy) Scenario {
	s := Scenario{Offline: 1000 * time.Second, Store: Store{Bytes: 1e9, SegmentBytes: 1e5}, Links: []Link{{Name: "core", Rate: 60e3}}}
	for _, p := range policies {
		s.Flows = append(s.Flows, Flow{Policy: p, Rate: 10, RecordBytes: 1000, Links: []string{"core"}})
	}
	return s
}

func predict(t *testing.T, s Scenario) *Prediction {
	t.Helper()
	p, err := Predict(s)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func about(d *time.Duration, seconds float64) bool {
	return d != nil && math.Abs(d.Seconds()-seconds) <= seconds/100
}

func TestEachLimitFillsAStream(t *testing.T) {
	const age = 400 * time.Second
	for _, c := range []struct {
		policy streams.Policy
		limit  Limit
		drops  bool
	}{
		{streams.Policy{MaxBytes: 4e6}, MaxBytes, false},
		{streams.Policy{MaxMessages: 4000, WhenFull: streams.Block}, MaxMessages, false},
		{streams.Policy{MaxAge: age}, MaxAge, false},
		{streams.Policy{MaxBytes: 4e6, WhenFull: streams.DropOldest}, MaxBytes, true},
		{streams.Policy{MaxAge: age, WhenFull: streams.DropOldest}, MaxAge, true},
		{streams.Policy{TTL: age}, TTL, true},
	} {
		p := predict(t, outage(c.policy))
		o := p.Streams[0]
		lost, other := o.Refused, o.Dropped
		if c.drops {
			lost, other = other, lost
		}
		if !about(o.FullAfter, 400) || o.Limit != c.limit || lost/10 != 600 || other != 0 || o.Held+lost != 10000 || o.NeededBytes != 1e7 || !p.Loses() {
			t.Errorf("%+v:\n%s", c, p)
		}
	}
}

func TestDraining(t *testing.T) {
	for name, c := range map[string]struct {
		change        func(*Scenario)
		first, second float64
	}{
		"equal shares": {func(*Scenario) {}, 500, 500},
		"priority":     {func(s *Scenario) { s.Flows[1].Policy.Priority = 1 }, 500, 200},
		"weight":       {func(s *Scenario) { s.Flows[0].Policy.Weight = 5 }, 250, 500},
		"compression":  {func(s *Scenario) { s.Flows[0].WireBytes = 500 }, 200, 333},
		"backlog":      {func(s *Scenario) { s.Flows[0].Backlog = 4000 }, 600, 500},
		"fan-out": {func(s *Scenario) {
			s.Links, s.Flows[0].Links = append(s.Links, Link{Name: "slow", Rate: 20e3}), []string{"core", "slow"}
		}, 1000, 500},
		// 2.5 days of traffic wait, and a day's budget is for two.
		"budget": {func(s *Scenario) {
			s.Offline, s.Store.Bytes, s.Links[0] = 60*time.Hour, 1e11, Link{"core", 1e9, 2 * 86400 * 20e3}
		}, 86400, 86400},
	} {
		s := outage(streams.Policy{}, streams.Policy{})
		c.change(&s)
		if p := predict(t, s); !about(p.Streams[0].Drain, c.first) || !about(p.Streams[1].Drain, c.second) || p.Loses() {
			t.Errorf("%s:\n%s", name, p)
		}
	}
}

func TestALinkSlowerThanTheTrafficNeverDrains(t *testing.T) {
	s := outage(streams.Policy{})
	s.Links[0].Rate = 9000
	if p := predict(t, s); p.Drain != nil || !p.Loses() {
		t.Error(p)
	}
}

func TestAFullStoreTakesFromTheLowestPriorityFirst(t *testing.T) {
	s := outage(streams.Policy{}, streams.Policy{WhenFull: streams.DropOldest, Priority: 1}, streams.Policy{WhenFull: streams.DropOldest})
	s.Store.Bytes = 25e6
	p := predict(t, s)
	if p.Streams[0].Held != 10000 || p.Streams[1].Held != 10000 || p.Streams[2].Limit != StoreFull || p.Flash.Copies == 0 {
		t.Error(p)
	}
}
