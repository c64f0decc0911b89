package counters

import (
	"testing"
	"time"
)

const emptyDistribution = "[<=0ms]:0 [0~10ms]:0 [10~50ms]:0 [50~100ms]:0 [100~200ms]:0 [200~500ms]:0 [500ms~1s]:0 " +
	"[1~2s]:0 [2~3s]:0 [3~4s]:0 [4~5s]:0 [5~10s]:0 [10s~]:0 "

func TestSpreadTellsHowLongItTook(t *testing.T) {
	var s Latency
	if c := s.snapshot(); c.Quantile(0.99) != 0 || c.ApacheText() != emptyDistribution {
		t.Errorf("of nothing: %v, %s", c.Quantile(0.99), c.ApacheText())
	}
	s.Add(0, 10)
	s.Add(time.Millisecond-1, 980)
	s.Add(time.Millisecond, 5)
	s.Add(40*time.Millisecond, 4)
	s.Add(time.Hour, 1)
	c := s.snapshot()
	const want = "[<=0ms]:990 [0~10ms]:5 [10~50ms]:4 [50~100ms]:0 [100~200ms]:0 [200~500ms]:0 [500ms~1s]:0 " +
		"[1~2s]:0 [2~3s]:0 [3~4s]:0 [4~5s]:0 [5~10s]:0 [10s~]:1 "
	if got := c.ApacheText(); got != want {
		t.Errorf("distribution %s\nwant         %s", got, want)
	}
	for part, within := range map[float64][2]time.Duration{
		0.5:   {700 * time.Microsecond, time.Millisecond},
		0.99:  {time.Millisecond, time.Millisecond},
		0.993: {time.Millisecond, 1500 * time.Microsecond},
		0.999: {30 * time.Millisecond, 50 * time.Millisecond},
		1:     {10 * time.Second, 10 * time.Second},
	} {
		if got := c.Quantile(part); got < within[0] || got > within[1] {
			t.Errorf("%g of them within %v, want %v", part, got, within)
		}
	}
	if longest := s.Max(); longest != time.Hour {
		t.Errorf("longest %v", longest)
	}
	s.Add(time.Second, 2<<31)
	if got := s.snapshot().minus(c).ApacheText(); got != "[<=0ms]:0 [0~10ms]:0 [10~50ms]:0 [50~100ms]:0 [100~200ms]:0 [200~500ms]:0 "+
		"[500ms~1s]:0 [1~2s]:2147483647 [2~3s]:0 [3~4s]:0 [4~5s]:0 [5~10s]:0 [10s~]:0 " {
		t.Errorf("of many: %s", got)
	}
}
