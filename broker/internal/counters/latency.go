package counters

import (
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/observe/brokerstats"
)

// stepEnds are where the steps of a spread end. Those of distributionSteps are among them.
var stepEnds = [...]time.Duration{
	50 * time.Microsecond, 100 * time.Microsecond, 200 * time.Microsecond, 300 * time.Microsecond, 500 * time.Microsecond,
	700 * time.Microsecond, time.Millisecond, 1500 * time.Microsecond, 2 * time.Millisecond, 3 * time.Millisecond,
	5 * time.Millisecond, 7 * time.Millisecond, 10 * time.Millisecond, 15 * time.Millisecond, 20 * time.Millisecond,
	30 * time.Millisecond, 50 * time.Millisecond, 70 * time.Millisecond, 100 * time.Millisecond, 150 * time.Millisecond,
	200 * time.Millisecond, 300 * time.Millisecond, 500 * time.Millisecond, 700 * time.Millisecond, time.Second,
	2 * time.Second, 3 * time.Second, 4 * time.Second, 5 * time.Second, 7 * time.Second, 10 * time.Second, forever,
}

const forever time.Duration = 1<<63 - 1

// A spread counts how long something took, in steps that are narrow where it is quick.
// Safe for concurrent use.
type Latency struct {
	steps   [len(stepEnds)]atomic.Int64
	longest atomic.Int64 // ns
	sum     atomic.Int64 // µs; nanoseconds would overflow within months on a busy broker
}

// counts is a reading of a spread, or the difference of two.
type Distribution [len(stepEnds)]int64

// add notes that n times took so long.
func (s *Latency) Add(took time.Duration, n int) {
	step, _ := slices.BinarySearch(stepEnds[:], took+1)
	s.steps[step].Add(int64(n))
	s.sum.Add(int64(took) * int64(n) / int64(time.Microsecond))
	for longest := s.longest.Load(); int64(took) > longest; longest = s.longest.Load() {
		if s.longest.CompareAndSwap(longest, int64(took)) {
			return
		}
	}
}

func (s *Latency) snapshot() (c Distribution) {
	for i := range s.steps {
		c[i] = s.steps[i].Load()
	}
	return c
}

func (c Distribution) minus(before Distribution) Distribution {
	for i := range c {
		c[i] -= before[i]
	}
	return c
}

// within estimates the time within which a part of them was done; 0 for none.
func (c Distribution) Quantile(part float64) time.Duration {
	total := int64(0)
	for _, n := range c {
		total += n
	}
	left, begin := part*float64(total), time.Duration(0)
	for i, end := range stepEnds {
		switch n := float64(c[i]); {
		case n == 0 || left > n:
			left -= n
		case end == forever:
			return begin
		default:
			return begin + time.Duration(float64(end-begin)*left/n)
		}
		begin = end
	}
	return 0
}

// distributionSteps are the ones in which Apache's broker tells how long puts took.
var distributionSteps = [...]struct {
	name string
	end  time.Duration
}{
	{"[<=0ms]", time.Millisecond}, {"[0~10ms]", 10 * time.Millisecond}, {"[10~50ms]", 50 * time.Millisecond},
	{"[50~100ms]", 100 * time.Millisecond}, {"[100~200ms]", 200 * time.Millisecond}, {"[200~500ms]", 500 * time.Millisecond},
	{"[500ms~1s]", time.Second}, {"[1~2s]", 2 * time.Second}, {"[2~3s]", 3 * time.Second}, {"[3~4s]", 4 * time.Second},
	{"[4~5s]", 5 * time.Second}, {"[5~10s]", 10 * time.Second}, {"[10s~]", forever},
}

// distribution writes the counts in the form that Apache's exporter takes apart. It reads
// them as 32-bit numbers.
func (c Distribution) ApacheText() string {
	var text strings.Builder
	i := 0
	for _, step := range distributionSteps {
		sum := int64(0)
		for ; i < len(c) && stepEnds[i] <= step.end; i++ {
			sum += c[i]
		}
		text.WriteString(step.name + ":" + strconv.FormatInt(min(sum, 1<<31-1), 10) + " ")
	}
	return text.String()
}

func (s *Latency) Histogram() brokerstats.Histogram {
	h := brokerstats.Histogram{Seconds: float64(s.sum.Load()) / 1e6, Buckets: map[float64]uint64{}}
	for i, n := range s.snapshot() {
		if h.Count += uint64(n); slices.Contains(brokerstats.Buckets, stepEnds[i]) {
			h.Buckets[stepEnds[i].Seconds()] = h.Count
		}
	}
	return h
}

// Max returns the longest duration that was added.
func (s *Latency) Max() time.Duration { return time.Duration(s.longest.Load()) }
