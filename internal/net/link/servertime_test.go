package link

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestOnlyAnotherHostConfirmsTheClock(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		for _, at := range []location{thisHost, otherHost} {
			l, c := New(Options{Hosts: []string{"db"}}), clock.New(clock.Options{})
			stop := l.ShareTime(c, "upstream db")
			l.locate("db:80", at)
			l.NoteTime(time.Now(), 0)
			if got := c.Read().Wall.Confirmed; got != (at == otherHost) {
				t.Errorf("location %d: confirmed %t", at, got)
			}
			l.NoteTime(time.Now().Add(time.Hour), 0)
			if got := c.Fault(); got != (clock.Fault{Ahead: -time.Hour, Of: "upstream db"}) {
				t.Errorf("location %d: got %+v", at, got)
			}
			stop()
			l.NoteTime(time.Now().Add(time.Hour), 0)
			if got := c.Fault(); got != (clock.Fault{}) {
				t.Errorf("location %d: a removed upstream leaves %+v", at, got)
			}
		}
	})
}
