package forward

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestWindowRecoversWhenTheRoundTripGrows(t *testing.T) {
	fixture.Bubble(t, testLongerRoundTrip)
}

func testLongerRoundTrip(t *testing.T) {
	const bandwidth = 10 << 20
	var w Window
	for _, roundTrip := range []time.Duration{5 * time.Millisecond, 600 * time.Millisecond} {
		for range 40 {
			took := max(roundTrip, time.Duration(w.Bytes())*time.Second/bandwidth)
			time.Sleep(took)
			w.Update(w.BatchBytes(), w.Bytes(), took)
		}
		product := int64(bandwidth * roundTrip.Seconds())
		if w.Bytes() < product || w.Bytes() > 2*product+bandwidth/5 {
			t.Errorf("the window at %s has %d bytes for a product of %d", roundTrip, w.Bytes(), product)
		}
	}
}

func TestWindowDoesNotTakeItsOwnQueueForALongerPath(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		var w Window
		w.Update(300, 300, 700*time.Millisecond)
		for range 4 {
			time.Sleep(100 * time.Millisecond)
			w.Update(500, 2000, 1600*time.Millisecond)
		}
		if w.roundTrip != 700*time.Millisecond || w.Bytes() != minWindow {
			t.Errorf("the window has %d bytes for a round trip of %s", w.Bytes(), w.roundTrip)
		}
	})
}
