package forward

import (
	"testing"
	"testing/synctest"
)

func TestOnlyALaterSuccessPutsAnAddressAtFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s suspects
		refused, other := Source{Topic: "orders"}, Source{Topic: "orders", Queue: 1}
		require := func(when string, want int) {
			t.Helper()
			blamed := 0
			for range 20 {
				if s.blame(refused, &SuspectError{Address: "secret"}) {
					blamed++
				}
			}
			if blamed != want {
				t.Errorf("%s, %d of 20 count as bad, want %d", when, blamed, want)
			}
		}
		inFlight := s.waits.Load()
		require("at first", maxSuspects)
		s.stored(other, inFlight)
		require("after a success from before the refusals", maxSuspects)
		s.stored(Source{Topic: "events"}, s.waits.Load())
		require("after another topic's success", 0)
		s.stored(other, s.waits.Load())
		require("after a later success", 20)
		s.stored(refused, s.waits.Load())
		require("after its own success, as in a second outage", maxSuspects)
	})
}
