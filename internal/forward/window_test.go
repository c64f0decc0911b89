package forward

import (
	"testing"
	"time"
)

func TestWindowRecoversWhenTheRoundTripGrows(t *testing.T) {
	const bandwidth = 10 << 20
	var w Window
	for _, roundTrip := range []time.Duration{5 * time.Millisecond, 600 * time.Millisecond} {
		for range 40 {
			w.Update(w.BatchBytes(), w.Bytes(), max(roundTrip, time.Duration(w.Bytes())*time.Second/bandwidth))
		}
		product := int64(bandwidth * roundTrip.Seconds())
		if w.Bytes() < product || w.Bytes() > 2*product+bandwidth/5 {
			t.Errorf("the window at %s has %d bytes for a product of %d", roundTrip, w.Bytes(), product)
		}
	}
}
