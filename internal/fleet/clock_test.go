package fleet

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestListOfEdgesHasTheSizeOfAWrongClock(t *testing.T) {
	for ahead, want := range map[time.Duration]string{
		0: "Its clock is wrong", 8*time.Hour - time.Second: "Its clock is wrong: 8h0m ahead", -90 * time.Second: "Its clock is wrong: 1m30s behind",
	} {
		sent := Report{Edge: "e", Figures: Figures{Status: "degraded", Problem: codeClockWrong, ClockAhead: ahead}}
		r, err := ParseReport(sent.Append(nil))
		if got := r.problems(); err != nil || len(got) != 1 || got[0].Reason != want {
			t.Errorf("got %+v, %v, want %q", got, err, want)
		}
	}
}

func TestBrokerTellsItsTimeUnlessItDoubtsIt(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := clock.New(clock.Options{})
		if got := ToldTime(TellTime(c)); !got.Equal(time.Now()) {
			t.Errorf("got %v", got)
		}
		c.Observe("replica 2", time.Now().Add(time.Hour), 0)
		if got := ToldTime(TellTime(c)); clock.IsSet(got) {
			t.Errorf("a contradicted clock tells %v", got)
		}
	})
}
