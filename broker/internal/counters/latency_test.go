package counters

import (
	"testing"
	"time"
)

const emptyDistribution = "[<=0ms]:0 [0~10ms]:0 [10~50ms]:0 [50~100ms]:0 [100~200ms]:0 [200~500ms]:0 [500ms~1s]:0 " +
	"[1~2s]:0 [2~3s]:0 [3~4s]:0 [4~5s]:0 [5~10s]:0 [10s~]:0 "

func TestLatencyQuantilesAndText(t *testing.T) {
	var l Latency
	if d := l.snapshot(); d.Quantile(0.99) != 0 || d.ApacheText() != emptyDistribution {
		t.Errorf("empty: %v, %s", d.Quantile(0.99), d.ApacheText())
	}
	l.Add(0, 10)
	l.Add(time.Millisecond-1, 980)
	l.Add(time.Millisecond, 5)
	l.Add(40*time.Millisecond, 4)
	l.Add(time.Hour, 1)
	d := l.snapshot()
	const want = "[<=0ms]:990 [0~10ms]:5 [10~50ms]:4 [50~100ms]:0 [100~200ms]:0 [200~500ms]:0 [500ms~1s]:0 " +
		"[1~2s]:0 [2~3s]:0 [3~4s]:0 [4~5s]:0 [5~10s]:0 [10s~]:1 "
	if got := d.ApacheText(); got != want {
		t.Errorf("distribution %s\nwant         %s", got, want)
	}
	for fraction, within := range map[float64][2]time.Duration{
		0.5:   {700 * time.Microsecond, time.Millisecond},
		0.99:  {time.Millisecond, time.Millisecond},
		0.993: {time.Millisecond, 1500 * time.Microsecond},
		0.999: {30 * time.Millisecond, 50 * time.Millisecond},
		1:     {10 * time.Second, 10 * time.Second},
	} {
		if got := d.Quantile(fraction); got < within[0] || got > within[1] {
			t.Errorf("quantile %g is %v, want %v", fraction, got, within)
		}
	}
	if longest := l.Max(); longest != time.Hour {
		t.Errorf("longest %v", longest)
	}
	l.Add(time.Second, 2<<31)
	if got := l.snapshot().minus(d).ApacheText(); got != "[<=0ms]:0 [0~10ms]:0 [10~50ms]:0 [50~100ms]:0 [100~200ms]:0 [200~500ms]:0 "+
		"[500ms~1s]:0 [1~2s]:2147483647 [2~3s]:0 [3~4s]:0 [4~5s]:0 [5~10s]:0 [10s~]:0 " {
		t.Errorf("large count: %s", got)
	}
}
