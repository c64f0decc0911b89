package lanes

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
)

func TestHoursOfOutageCostOneProbeAtATimeAndEndByThemselves(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T, s *site) {
		s.core.behave(refusing)
		s.start()
		for i := range 100 {
			s.put(fmt.Sprint("t", i), "", 3)
		}
		s.stop() // a start while offline is no different
		s.start()
		pass(time.Hour)
		before := s.core.seen().attempts
		pass(2 * time.Hour)
		within(t, "attempts of 100 lanes, at half of 15 s", s.core.seen().attempts-before, 959, 961)
		want(t, "state", s.lane("t7").State, Offline)
		s.must(s.Progressing())
		s.core.behave(nil)
		pass(8 * time.Second)
		want(t, "messages", s.core.seen().stored, 300)
		want(t, "state", s.lane("t7").State, Online)
	})
}

func TestServerHintHoldsAllLanes(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.core.behave(func(forward.Batch) (int, int, error) {
			return 0, 0, &forward.BusyError{After: 10 * time.Minute, Err: errRefused}
		})
		s.start()
		s.put("a", "", 1)
		pass(time.Second)
		s.core.behave(nil)
		s.put("b", "", 1)
		pass(10*time.Minute - time.Second)
		want(t, "attempts", s.core.seen().attempts, 1)
		want(t, "state", s.lane("b").State, Throttled)
		pass(time.Second)
		want(t, "messages", s.core.seen().stored, 2)
	})
}

func TestBlackHoleIsStalledAndClimbsTheLadder(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.core.behave(silent)
		s.start()
		s.put("t", "", 5)
		pass(61 * time.Second)
		want(t, "state", s.lane("t").State, Stalled)
		pass(130 * time.Second)
		want(t, "remedies", s.core.seen().resets, fmt.Sprintf("%d%d", forward.Reconnect, forward.Resolve))
		want(t, "restarts", s.Status().Upstreams[0].Healings[healRestart], 1)
		want(t, "backlog", s.lane("t").Backlog, 5)
		s.must(s.Progressing())
		s.core.behave(nil)
		s.drained()
		want(t, "messages", s.core.seen().stored, 5)
	})
}

type wedged struct {
	*far
	release chan struct{}
}

func (w wedged) Start(ctx context.Context, b forward.Batch) forward.Pending {
	return w.lockstep.Start(ctx, b, w.send)
}

func (w wedged) send(ctx context.Context, b forward.Batch) (int, error) {
	<-w.release
	return w.far.send(ctx, b)
}

func TestWedgedLaneIsNotProgressing(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		w := wedged{s.core, make(chan struct{})}
		s.tune(func(u *Upstream) { u.Sender = w })
		s.start()
		s.put("t", "", 1)
		pass(33 * time.Minute) // a sender gets half an hour for its own timeouts
		want(t, "progressing", s.Progressing() == nil, false)
		want(t, "state", s.lane("t").State, Stalled)
		close(w.release)
		s.drained()
		s.must(s.Progressing())
	})
}

func TestOneFailingTopicHoldsUpNoOther(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T, s *site) {
		s.core.behave(func(b forward.Batch) (int, int, error) {
			if b.Topic == "forbidden" {
				return refusing(b)
			}
			return taking(b)
		})
		s.settings.Rules = append([]lanerule.Rule{{Topics: []string{"f*"}, Upstream: "core", Rename: "forbidden"}}, s.settings.Rules...)
		s.start()
		for i := range 2 * witnesses {
			s.put(fmt.Sprint("f", i), "", 1)
		}
		pass(20 * time.Minute)
		for range 200 {
			s.put("good", "", 1)
			pass(time.Second)
		}
		want(t, "messages", len(s.core.of("good")), 200)
		within(t, "age", oldest(s.core.of("good")), 0, time.Second)
		want(t, "states", [2]State{s.lane("good").State, s.lane("f0").State}, [2]State{Online, Offline})
	})
}

func TestFailoverByPreferenceAndFallBack(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		second, third := s.add("second"), s.add("third")
		s.settings.Rules[0].Failover = []string{"second", "third"}
		s.start()
		phase := func(seconds int, via string) {
			t.Helper()
			for range seconds {
				s.put("t", "", 1)
				pass(time.Second)
			}
			want(t, "via", s.lane("t").Via, via)
		}
		s.core.behave(refusing)
		phase(29, "")
		phase(5, "second")
		want(t, "state", s.lane("t").State, Online)
		second.behave(refusing)
		phase(35, "third")
		third.behave(refusing)
		phase(60, "third")
		want(t, "state", s.lane("t").State, Offline)
		s.core.behave(nil)
		phase(160, "")
		want(t, "messages", s.core.seen().stored+second.seen().stored+third.seen().stored, 289)
	})
}

func TestFanOutIsIndependentAndNeverAlsoAStandIn(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		other := s.add("other")
		s.settings.Rules[0].Failover = []string{"other"}
		s.settings.Rules = append(s.settings.Rules, lanerule.Rule{Topics: []string{"t"}, Upstream: "other"})
		s.core.behave(refusing)
		s.start()
		s.put("t", "", 10)
		pass(2 * time.Minute)
		want(t, "the other's messages", other.seen().stored, 10)
		s.core.behave(nil)
		s.drained()
		want(t, "the core's messages", s.core.seen().stored, 10)
	})
}

func TestStandInThatHadALaneTakesNothingForADouble(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		spare := s.alarmsToSpare()
		s.settings.Rules = []lanerule.Rule{{Topics: []string{"*"}, Upstream: "core", Failover: []string{"spare"}}}
		s.reload()
		s.drained()
		want(t, "readings", len(spare.of("t", "reading")), 5)
	})
}

// alarmsToSpare starts with the core away, and a second lane whose filter has left out 5 readings.
func (s *site) alarmsToSpare() *far {
	spare := s.add("spare")
	s.settings.Rules = append(s.settings.Rules, lanerule.Rule{Topics: []string{"t"}, Upstream: "spare", Filter: "k = 'alarm'"})
	s.core.behave(refusing)
	s.start()
	s.put("t", "alarm", 1)
	s.put("t", "reading", 5)
	s.put("t", "alarm", 1)
	pass(time.Second)
	return spare
}
