package wake

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoffDoublesWithinItsLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := Backoff{Min: time.Second, Max: 9 * time.Second}
		totals := map[time.Duration]bool{}
		for range 1000 {
			time.Sleep(time.Microsecond)
			var total time.Duration
			for _, seconds := range []time.Duration{1, 2, 4, 8, 9, 9} {
				base, got := seconds*time.Second, b.Next()
				if got < base || got > min(base+base/4, b.Max) {
					t.Fatalf("a pause of %v in place of %v", got, base)
				}
				total += got
			}
			totals[total] = true
			b.Reset()
		}
		if len(totals) != 1000 {
			t.Errorf("1000 hosts that fail 1 µs apart wait for %d different times", len(totals))
		}
	})
}

func TestBackoffEndsAtMax(t *testing.T) {
	for _, b := range []Backoff{{Min: time.Second, Max: Forever}, {Min: time.Hour, Max: time.Second}} {
		for _, n := range []int{34, 63, 64, 1 << 30} {
			if got := b.Delay(n); got != b.Max {
				t.Errorf("pause %d of %+v is %v", n, b, got)
			}
		}
	}
}

func TestJitterRepeatsOnVirtualTime(t *testing.T) {
	var runs [2][]time.Duration
	for i := range runs {
		synctest.Test(t, func(*testing.T) {
			b := Backoff{Min: time.Second, Max: time.Hour}
			for range 10 {
				time.Sleep(123 * time.Microsecond)
				runs[i] = append(runs[i], b.Next())
			}
		})
	}
	if !slices.Equal(runs[0], runs[1]) {
		t.Errorf("the pauses differ: %v", runs)
	}
}
