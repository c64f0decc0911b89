package counters

import (
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/observe/brokerstats"
)

// bucketEnds are the exclusive upper bounds of a Latency's buckets. They include those of apacheBuckets.
var bucketEnds = [...]time.Duration{
	50 * time.Microsecond, 100 * time.Microsecond, 200 * time.Microsecond, 300 * time.Microsecond, 500 * time.Microsecond,
	700 * time.Microsecond, time.Millisecond, 1500 * time.Microsecond, 2 * time.Millisecond, 3 * time.Millisecond,
	5 * time.Millisecond, 7 * time.Millisecond, 10 * time.Millisecond, 15 * time.Millisecond, 20 * time.Millisecond,
	30 * time.Millisecond, 50 * time.Millisecond, 70 * time.Millisecond, 100 * time.Millisecond, 150 * time.Millisecond,
	200 * time.Millisecond, 300 * time.Millisecond, 500 * time.Millisecond, 700 * time.Millisecond, time.Second,
	2 * time.Second, 3 * time.Second, 4 * time.Second, 5 * time.Second, 7 * time.Second, 10 * time.Second, unbounded,
}

const unbounded time.Duration = 1<<63 - 1

// A Latency is a histogram of durations, with narrow buckets for short ones. The zero value is ready, and safe for
// concurrent use.
type Latency struct {
	buckets [len(bucketEnds)]atomic.Int64
	longest atomic.Int64 // ns
	sum     atomic.Int64 // µs; nanoseconds would overflow within months on a busy broker
}

// A Distribution has the count of each bucket: a snapshot of a Latency, or the difference of two.
type Distribution [len(bucketEnds)]int64

// Add records n operations that each took elapsed.
func (l *Latency) Add(elapsed time.Duration, n int) {
	bucket, _ := slices.BinarySearch(bucketEnds[:], elapsed+1)
	l.buckets[bucket].Add(int64(n))
	l.sum.Add(int64(elapsed) * int64(n) / int64(time.Microsecond))
	for longest := l.longest.Load(); int64(elapsed) > longest; longest = l.longest.Load() {
		if l.longest.CompareAndSwap(longest, int64(elapsed)) {
			return
		}
	}
}

func (l *Latency) snapshot() (d Distribution) {
	for i := range l.buckets {
		d[i] = l.buckets[i].Load()
	}
	return d
}

func (d Distribution) minus(before Distribution) Distribution {
	for i := range d {
		d[i] -= before[i]
	}
	return d
}

// Quantile estimates the duration within which a fraction (0 to 1) of the operations ended. It returns 0 if there
// are none.
func (d Distribution) Quantile(fraction float64) time.Duration {
	total := int64(0)
	for _, n := range d {
		total += n
	}
	remaining, begin := fraction*float64(total), time.Duration(0)
	for i, end := range bucketEnds {
		switch n := float64(d[i]); {
		case n == 0 || remaining > n:
			remaining -= n
		case end == unbounded:
			return begin
		default:
			return begin + time.Duration(float64(end-begin)*remaining/n)
		}
		begin = end
	}
	return 0
}

// apacheBuckets are those in which Apache's broker reports the latency of sends.
var apacheBuckets = [...]struct {
	name string
	end  time.Duration
}{
	{"[<=0ms]", time.Millisecond}, {"[0~10ms]", 10 * time.Millisecond}, {"[10~50ms]", 50 * time.Millisecond},
	{"[50~100ms]", 100 * time.Millisecond}, {"[100~200ms]", 200 * time.Millisecond}, {"[200~500ms]", 500 * time.Millisecond},
	{"[500ms~1s]", time.Second}, {"[1~2s]", 2 * time.Second}, {"[2~3s]", 3 * time.Second}, {"[3~4s]", 4 * time.Second},
	{"[4~5s]", 5 * time.Second}, {"[5~10s]", 10 * time.Second}, {"[10s~]", unbounded},
}

// ApacheText formats the counts for Apache's exporter. It caps them, because the exporter parses 32-bit numbers.
func (d Distribution) ApacheText() string {
	var text strings.Builder
	i := 0
	for _, bucket := range apacheBuckets {
		sum := int64(0)
		for ; i < len(d) && bucketEnds[i] <= bucket.end; i++ {
			sum += d[i]
		}
		text.WriteString(bucket.name + ":" + strconv.FormatInt(min(sum, 1<<31-1), 10) + " ")
	}
	return text.String()
}

// Histogram returns the cumulative counts for the metrics.
func (l *Latency) Histogram() brokerstats.Histogram {
	h := brokerstats.Histogram{Seconds: float64(l.sum.Load()) / 1e6, Buckets: map[float64]uint64{}}
	for i, n := range l.snapshot() {
		h.Count += uint64(n)
		if slices.Contains(brokerstats.Buckets, bucketEnds[i]) {
			h.Buckets[bucketEnds[i].Seconds()] = h.Count
		}
	}
	return h
}

// Max returns the longest duration that was added.
func (l *Latency) Max() time.Duration { return time.Duration(l.longest.Load()) }
