package http

import (
	"net/http"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestAQuotaLeavesNoMessageInDoubt(t *testing.T) {
	for _, status := range []int{http.StatusTooManyRequests, http.StatusServiceUnavailable} {
		fixture.Bubble(t, func(t *testing.T) {
			d := newServer(t, func(w http.ResponseWriter, _ received) {
				w.Header().Set("Retry-After", "2")
				w.WriteHeader(status)
			}).driver(Options{})
			for range 2 {
				_, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, described()))
				if ranges := d.Stats().Ranges; forward.RetryAfter(err) != 2*time.Second || len(ranges) > 0 {
					t.Errorf("%d: got %v and the ranges %v", status, err, ranges)
				}
			}
		})
	}
}
