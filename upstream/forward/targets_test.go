package forward

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

// routeOf returns the route that "a2 b4" describes: two queues on broker a and four on b.
func routeOf(text string) *Queues {
	r := &Queues{Topic: "t"}
	for broker := range strings.FieldsSeq(text) {
		for id := range int32(broker[1] - '0') {
			r.Write = append(r.Write, protocol.MessageQueue{Topic: "t", BrokerName: broker[:1], QueueID: id})
		}
	}
	return r
}

func restartedWith(notes ...Note) *Ledger {
	return NewLedger(LedgerOptions{Notes: notes, Keeper: noKeeper{}})
}

// wantTargets chooses for the first local queues on one track, as a send does.
func wantTargets(t *testing.T, s *Ledger, track int, route *Queues, want string) {
	t.Helper()
	var got []string
	for queue := range len(strings.Fields(want)) {
		st := s.State(Source{Topic: "t", Queue: queue, Track: track}, 0)
		st.lock()
		st.Target, st.Sent = s.ChooseTarget(st, route), 1
		got = append(got, fmt.Sprint(st.Target.BrokerName, st.Target.QueueID))
		st.unlock()
		runtime.GC() // the ledger must not depend on a state that nothing refers to
	}
	if text := strings.Join(got, " "); text != want {
		t.Errorf("track %d goes to %s, want %s", track, text, want)
	}
}

func TestQueueKeepsItsTargetWhileThatExists(t *testing.T) {
	fixture.Slow(t)
	for name, steps := range map[string][][2]string{
		"a broker leaves and returns": {{"a2 b4", "a0 a1 b0 b1 b2 b3"}, {"b4", "b0 b1 b0 b1 b2 b3"}, {"a2 b4", "b0 b1 b0 b1 b2 b3"}},
		"a broker joins in front":     {{"b2", "b0 b1"}, {"a2 b2", "b0 b1 a0 a1"}},
		"the first broker grows":      {{"a1 b1", "a0 b0"}, {"a3 b1", "a0 b0 a2 a1"}},
		"a broker shrinks":            {{"a4 b2", "a0 a1 a2 a3 b0 b1"}, {"a1 b2", "a0 b0 b1 a0 b0 b1"}},
		"more local queues":           {{"a2", "a0 a1 a0 a1 a0"}},
	} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", restart ", restart), func(t *testing.T) {
				s := restartedWith()
				for _, step := range steps {
					wantTargets(t, s, 0, routeOf(step[0]), step[1])
					if restart {
						s = restartedWith(s.Notes()...)
					}
				}
			})
		}
	}
}

func TestTracksOfAQueueShareItsTarget(t *testing.T) {
	s := restartedWith()
	wantTargets(t, s, 1, routeOf("a1 b1"), "a0 b0")
	wantTargets(t, s, 0, routeOf("b1"), "b0 b0")
	s = restartedWith(s.Notes()...)
	for _, track := range []int{2, 1, 0} {
		wantTargets(t, s, track, routeOf("a1 b1"), "b0 b0")
	}
}

func TestNoteOfTheFirstReleaseKeepsItsTarget(t *testing.T) {
	s := restartedWith(
		Note{Source: Source{Topic: "t", Queue: 0}, Sent: 1, Target: routeOf("a2").Write[1]},
		Note{Source: Source{Topic: "t", Queue: 1}, Sent: 1},
	)
	wantTargets(t, s, 0, routeOf("a2"), "a1 a1")
}

func TestProvisionalRouteMovesNoQueue(t *testing.T) {
	s, provisional := restartedWith(), routeOf("a1")
	wantTargets(t, s, 0, routeOf("a3"), "a0 a1 a2")
	provisional.Provisional = true
	wantTargets(t, s, 0, provisional, "a0 a1 a2")
	wantTargets(t, s, 0, routeOf("a1"), "a0 a0 a0")
}
