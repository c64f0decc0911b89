package wake

import (
	"sync"
	"sync/atomic"
	"time"
)

// IdleInterval is the time between the ticks of an idle Activity, and the time without work after which it is idle.
const IdleInterval = 5 * time.Second

// started has a reading of the monotonic clock, so that a step of the wall clock moves no tick.
var started = time.Now()

// Until returns the time until the next multiple of d since 1970, which is more than 0.
func Until(d time.Duration) time.Duration {
	now := time.Duration(started.UnixNano()) + time.Since(started)
	return d - (now%d+d)%d // a wrong date may be before 1970
}

// Tick returns a channel that receives once, at the next multiple of d. Housekeeping waits for it instead of a
// ticker of its own, so that an idle process wakes once for all of it. It is not for requests to other hosts,
// which a whole fleet would then send at once.
func Tick(d time.Duration) <-chan time.Time { return time.After(Until(d)) }

// An Activity slows its Tickers down while there is no work for them. The zero value is ready for use.
type Activity struct {
	noted atomic.Bool // Note was called since the last Ticker.Next; changed under mu

	mu        sync.Mutex
	busyUntil time.Time
	slowed    map[*Ticker]struct{}
}

// Note reports work: the next tick of every Ticker comes when it would have without slowing down. Most calls
// are one atomic load.
func (a *Activity) Note() {
	if a.noted.Load() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.noted.Store(true)
	for t := range a.slowed {
		t.timer.Reset(Until(t.interval))
	}
	clear(a.slowed)
}

// A Ticker times one loop of housekeeping.
type Ticker struct {
	activity *Activity
	interval time.Duration
	timer    *time.Timer
}

// NewTicker returns a Ticker for an interval. The caller must stop it.
func (a *Activity) NewTicker(interval time.Duration) *Ticker {
	a.Note()
	return &Ticker{activity: a, interval: interval, timer: time.NewTimer(interval)}
}

// Next is Tick for the Ticker's interval, or for IdleInterval if that is longer and the Activity is idle.
// A loop with unfinished work must call Activity.Note first.
func (t *Ticker) Next() <-chan time.Time {
	a := t.activity
	a.mu.Lock()
	defer a.mu.Unlock()
	now, d := time.Now(), t.interval
	if a.noted.Swap(false) {
		a.busyUntil = now.Add(IdleInterval)
	}
	if d < IdleInterval && !now.Before(a.busyUntil) {
		if a.slowed == nil {
			a.slowed = make(map[*Ticker]struct{})
		}
		a.slowed[t], d = struct{}{}, IdleInterval
	}
	t.timer.Reset(Until(d))
	return t.timer.C
}

// Slowed reports whether the last call of Next slowed the Ticker down, and no work has been noted since.
func (t *Ticker) Slowed() bool {
	t.activity.mu.Lock()
	defer t.activity.mu.Unlock()
	_, slowed := t.activity.slowed[t]
	return slowed
}

// Stop releases the Ticker.
func (t *Ticker) Stop() {
	t.activity.mu.Lock()
	defer t.activity.mu.Unlock()
	delete(t.activity.slowed, t)
	t.timer.Stop()
}
