package bench

import (
	"math"
	"testing"
	"time"
)

func TestQuantilesAreRoundedUpByLessThanOnePercent(t *testing.T) {
	for _, unit := range []time.Duration{1, time.Microsecond, time.Second, math.MaxInt64 / 1000} {
		var halves [2]histogram
		for i := range time.Duration(1000) {
			halves[i%2].add((i + 1) * unit)
		}
		halves[0].merge(&halves[1])
		for q, rank := range map[float64]time.Duration{0.001: 1, 0.5: 500, 0.99: 990, 1: 1000} {
			if got, want := halves[0].quantile(q), rank*unit; got < want || got-want > want/100 {
				t.Errorf("quantile %v is %v, want %v", q, got, want)
			}
		}
	}
	if got := new(histogram).quantile(0.5); got != 0 {
		t.Errorf("median of no values: %v", got)
	}
}
