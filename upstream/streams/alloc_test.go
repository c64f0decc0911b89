//go:build !race

package streams

import (
	"testing"
	"time"
)

func TestGateAllocatesNothing(t *testing.T) {
	u := with(Policy{MaxMessages: 1 << 20, MaxAge: time.Hour, WhenFull: Block})
	u.store.SegmentBytes = 4 << 20
	bubble(t, u, func(t *testing.T, s *site) { // time stands still, and with it what else allocates
		once := burst(s)
		once()
		pass(time.Second)
		if n := testing.AllocsPerRun(500, once); n != 0 {
			t.Errorf("%v allocations for a burst", n)
		}
	})
}
