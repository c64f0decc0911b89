package commitlog

import (
	"testing"
	"time"
)

func TestAppendRate(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	r := appendRate{at: now}
	pos := int64(0)
	grow := func(pause time.Duration, bytes int64) bool {
		now, pos = now.Add(pause), pos+bytes
		return r.measure(now, pos) > maxFillRate
	}
	const span, most = rateInterval, int64(maxFillRate / 10) // of a span of 100 ms
	if grow(span, most) {
		t.Error("the highest rate that is filled ahead of is fast")
	}
	if grow(span/2, 10*most) {
		t.Error("judged by half a span")
	}
	if !grow(span/2, 0) {
		t.Error("ten times the rate is not fast")
	}
	if !grow(span/10, 0) {
		t.Error("calm before a span has passed")
	}
	if grow(span, 0) {
		t.Error("an idle log is fast")
	}
}

func TestFillingPaysForSlowLogsAndSmallFlushes(t *testing.T) {
	for _, c := range []struct {
		bytes, flushes float64
		want           bool
	}{{0, 0, true}, {10 << 20, 1, true}, {60 << 20, 2000, true}, {60 << 20, 200, false}, {500 << 20, 1000, false}} {
		if got := fillingPays(c.bytes, c.flushes); got != c.want {
			t.Errorf("%.0f bytes and %.0f flushes per second: %v", c.bytes, c.flushes, got)
		}
	}
}
