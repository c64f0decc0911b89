package counters

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

const (
	rateStep     = 5 * time.Second
	rateReadings = 121 // ten minutes and the present
)

// rates keeps a reading of the counters every five seconds, so that runtime info can tell
// speeds over the last 10, 60 and 600 seconds, and those of the last two midnights.
type Rates struct {
	counters *Set
	now      func() time.Time // wall clock, which says when a day ends

	mu       sync.Mutex
	readings []reading // oldest first
	day      int       // of the year
	// morning and yesterday are the totals of the last midnight and the one before.
	morning, yesterday Totals
}

type reading struct {
	at     time.Time // monotonic
	totals Totals
	puts   Distribution
}

// NewRates returns the rates of a Set. now is the wall clock.
func NewRates(counters *Set, now func() time.Time) *Rates {
	return &Rates{counters: counters, now: now}
}

// run takes the readings until ctx ends.
func (r *Rates) Run(ctx context.Context) error {
	for {
		r.note()
		select {
		case <-ctx.Done():
			return nil
		case <-wake.Tick(rateStep):
		}
	}
}

func (r *Rates) read() reading {
	return reading{at: time.Now(), totals: r.counters.Totals(), puts: r.counters.SendLatency.snapshot()}
}

func (r *Rates) note() {
	now, day := r.read(), r.now().YearDay()
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.readings) == rateReadings {
		copy(r.readings, r.readings[1:])
		r.readings = r.readings[:rateReadings-1]
	}
	r.readings = append(r.readings, now)
	if r.day != day {
		if r.day != 0 {
			r.yesterday, r.morning = r.morning, now.totals
		}
		r.day = day
	}
}

// before returns the latest reading that is at least so old, else the oldest.
func (r *Rates) before(now reading, age time.Duration) reading {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := len(r.readings) - 1; i >= 0; i-- {
		if i == 0 || now.at.Sub(r.readings[i].at) >= age {
			return r.readings[i]
		}
	}
	return now
}

// mornings returns the totals as they were at the last midnight and the one before; zero
// where this process did not run yet.
func (r *Rates) Midnights() (today, yesterday Totals) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.morning, r.yesterday
}

// text gives the speeds of one figure a second over 10, 60 and 600 seconds, or since the
// start, separated by spaces as in the runtime info of Apache's broker.
func (r *Rates) ApacheText(figure func(Totals) int64) string {
	now := r.read()
	text := make([]byte, 0, 48)
	for _, window := range [...]time.Duration{10 * time.Second, time.Minute, 10 * time.Minute} {
		then := r.before(now, window)
		seconds := max(now.at.Sub(then.at).Seconds(), 1)
		if len(text) > 0 {
			text = append(text, ' ')
		}
		text = strconv.AppendFloat(text, float64(figure(now.totals)-figure(then.totals))/seconds, 'f', 2, 64)
	}
	return string(text)
}

// RecentSends is how long the puts of the last minute took.
func (r *Rates) RecentSends() Distribution {
	now := r.read()
	return now.puts.minus(r.before(now, time.Minute).puts)
}
