package lanes

import "time"

// A bucket is a token bucket of bytes or messages that holds one second of its rate. It may go into debt,
// so that a message of any size passes and its true cost can be charged afterwards.
type bucket struct {
	rate   float64 // per second; 0: no limit
	tokens float64
	at     time.Time
}

func (b *bucket) setRate(now time.Time, rate float64) {
	if rate != b.rate {
		*b = bucket{rate: rate, at: now}
	}
}

// take charges n bytes; less than 0 gives some back.
func (b *bucket) take(now time.Time, n int64) {
	if b.rate > 0 {
		b.tokens = min(min(b.tokens+now.Sub(b.at).Seconds()*b.rate, b.rate)-float64(n), b.rate)
		b.at = now
	}
}

// wait is the time until the debt is paid.
func (b *bucket) wait(now time.Time) time.Duration {
	if b.take(now, 0); b.tokens >= 0 {
		return 0
	}
	return time.Duration(-b.tokens/b.rate*float64(time.Second)) + time.Millisecond
}
