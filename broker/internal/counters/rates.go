package counters

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

const (
	sampleInterval = 5 * time.Second
	maxSamples     = 121 // ten minutes and the present
)

// Rates samples a Set every five seconds. It provides the rates over the last 10, 60 and 600 seconds for the runtime
// info, and the totals at the last two midnights. It is safe for concurrent use.
type Rates struct {
	counters *Set
	now      func() time.Time // wall clock, which decides when a day ends

	mu      sync.Mutex
	samples []sample // oldest first
	day     int      // of the year

	lastMidnight, previousMidnight Totals
}

type sample struct {
	at     time.Time // monotonic
	totals Totals
	sends  Distribution
}

// NewRates returns the rates of a Set. now is the wall clock.
func NewRates(counters *Set, now func() time.Time) *Rates {
	return &Rates{counters: counters, now: now}
}

// Run takes samples until ctx ends.
func (r *Rates) Run(ctx context.Context) error {
	for {
		r.record()
		select {
		case <-ctx.Done():
			return nil
		case <-wake.Tick(sampleInterval):
		}
	}
}

func (r *Rates) current() sample {
	return sample{at: time.Now(), totals: r.counters.Totals(), sends: r.counters.SendLatency.snapshot()}
}

func (r *Rates) record() {
	now, day := r.current(), r.now().YearDay()
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.samples) == maxSamples {
		copy(r.samples, r.samples[1:])
		r.samples = r.samples[:maxSamples-1]
	}
	r.samples = append(r.samples, now)
	if r.day != day {
		if r.day != 0 {
			r.previousMidnight, r.lastMidnight = r.lastMidnight, now.totals
		}
		r.day = day
	}
}

// sampleBefore returns the latest sample that has at least the given age, or else the oldest.
func (r *Rates) sampleBefore(now sample, age time.Duration) sample {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := len(r.samples) - 1; i >= 0; i-- {
		if i == 0 || now.at.Sub(r.samples[i].at) >= age {
			return r.samples[i]
		}
	}
	return now
}

// Midnights returns the totals at the last midnight and at the one before. They are zero for a midnight before the
// start of this process.
func (r *Rates) Midnights() (last, previous Totals) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lastMidnight, r.previousMidnight
}

// ApacheText formats the rates per second of one counter over 10, 60 and 600 seconds, or since the start if that is
// shorter. They are separated by spaces, as in the runtime info of Apache's broker.
func (r *Rates) ApacheText(counter func(Totals) int64) string {
	now := r.current()
	text := make([]byte, 0, 48)
	for _, window := range [...]time.Duration{10 * time.Second, time.Minute, 10 * time.Minute} {
		then := r.sampleBefore(now, window)
		seconds := max(now.at.Sub(then.at).Seconds(), 1)
		if len(text) > 0 {
			text = append(text, ' ')
		}
		text = strconv.AppendFloat(text, float64(counter(now.totals)-counter(then.totals))/seconds, 'f', 2, 64)
	}
	return string(text)
}

// RecentSends returns the latencies of the sends of the last minute.
func (r *Rates) RecentSends() Distribution {
	now := r.current()
	return now.sends.minus(r.sampleBefore(now, time.Minute).sends)
}
