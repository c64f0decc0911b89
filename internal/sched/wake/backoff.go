package wake

import "time"

// A Backoff gives the pauses between attempts, which double from Min to Max. Jitter adds up to a quarter to those
// below Max, so that hosts that fail together drift apart. No pause exceeds Max, and jitter causes no extra attempt.
//
// A loop uses Next and Reset. A caller that counts attempts itself uses Delay, which is safe for concurrent use.
type Backoff struct {
	Min, Max time.Duration

	pauses int // below Max, since the last Reset
}

// Next returns the next pause. The caller may change Max between calls.
func (b *Backoff) Next() time.Duration {
	pause := b.Delay(b.pauses)
	if b.Base(b.pauses) < b.Max {
		b.pauses++
	}
	return pause
}

// Reset makes the pauses start at Min again.
func (b *Backoff) Reset() { b.pauses = 0 }

// Delay returns pause number n, counted from 0.
func (b Backoff) Delay(n int) time.Duration {
	// The clock's microseconds differ between hosts like random numbers, but repeat in each run on virtual time.
	thousandths := time.Duration(time.Now().Nanosecond() / 1000 % 1000)
	base := b.Base(n)
	return base + min(base/4/1000*thousandths, b.Max-base)
}

// Base is Delay without jitter.
func (b Backoff) Base(n int) time.Duration {
	n = max(n, 0)
	if b.Min > b.Max>>n {
		return b.Max
	}
	return b.Min << n
}
