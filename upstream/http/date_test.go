package http

import (
	"net/http"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestDateOfAResponseJudgesTheClockUnlessItIsCached(t *testing.T) {
	for age, want := range map[string]time.Duration{"": -time.Hour, "3600": 0} {
		fixture.Bubble(t, func(t *testing.T) {
			date := time.Now().Add(time.Hour).UTC().Format(http.TimeFormat)
			d, c := newServer(t, respondWith(http.StatusNoContent, "Date", date, "Age", age)).driver(Options{}), clock.New(clock.Options{})
			defer d.Features().Link.ShareTime(c, "upstream db")()
			_, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, forwardtest.Spooled(0, 1)))
			if got := c.Fault().Ahead.Round(time.Minute); err != nil || got != want {
				t.Errorf("with the age %q: got %v, %v", age, got, err)
			}
		})
	}
}
