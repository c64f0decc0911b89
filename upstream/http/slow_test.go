package http

import (
	"net/http"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestSlowServerGetsOnlyItsFirstRequestAgain(t *testing.T) {
	for delay, repeats := range map[time.Duration]int{15 * time.Second: 1, 70 * time.Second: 2, 4 * time.Minute: 3} {
		for _, headersFirst := range []bool{false, true} {
			fixture.Bubble(t, func(t *testing.T) {
				s := newServer(t, func(w http.ResponseWriter, _ received) {
					if headersFirst {
						_ = http.NewResponseController(w).Flush()
					}
					time.Sleep(delay)
					_, _ = w.Write([]byte(`{"errors":false}`))
				})
				d := s.driver(Options{URL: "/_bulk"})
				dead, waiting := deliver(t, d, forwardtest.Spooled(0, 5))
				time.Sleep(time.Hour)
				_, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(1, forwardtest.Spooled(0, 1)))
				if got := len(s.received()); err != nil || dead != nil || waiting > 0 || got != 6+repeats || len(d.Stats().Ranges) != 1 {
					t.Errorf("%s: %d requests, %d wait, dead letters %v, ranges %v: %v", delay, got, waiting, dead, d.Stats().Ranges, err)
				}
			})
		}
	}
}
