package lanes

import "time"

// Sizes of a window, in bytes of spool records.
const (
	minWindow     = 16 << 10
	initialWindow = 64 << 10
	maxWindow     = 32 << 20
)

// maxGrowth is the factor by which a window grows at most in one round trip.
const maxGrowth = 6

// queueDelay is how much longer than two round trips a batch may take.
const queueDelay = 120 * time.Millisecond

// A window is the number of bytes that may be in flight to an upstream. It is large enough to fill the
// link and small enough that live data does not wait long behind it.
//
// By Little's law, a batch that was acknowledged after some time with n bytes in flight shows that the
// link carries at least n bytes in that time. The window is what the link carries in the target time.
type window struct {
	bytes     int64
	roundTrip time.Duration // of the quickest batch; forever before the first
}

func newWindow() window { return window{initialWindow, forever} }

// batchBytes returns the size of the next batch. The first ones are small, to measure the round trip.
func (w *window) batchBytes() int64 {
	if w.roundTrip == forever {
		return minWindow / 2
	}
	return w.bytes / 2
}

// update takes a batch into account that was acknowledged after took. inFlight is the number of bytes
// that were in flight when it was sent, its own included.
func (w *window) update(inFlight int64, took time.Duration) {
	took = max(took, time.Millisecond)
	w.roundTrip = min(w.roundTrip, took)
	target := 2*w.roundTrip + queueDelay
	fitting := int64(float64(inFlight) * target.Seconds() / took.Seconds())
	switch {
	case took <= w.roundTrip+w.roundTrip/8: // nothing queues yet, so the bound says little
		w.bytes = min(max(w.bytes, maxGrowth*inFlight), maxWindow)
	case took <= target:
		w.bytes = min(max(w.bytes, min(fitting, maxGrowth*inFlight)), maxWindow)
	case w.bytes == minWindow && inFlight <= 2*minWindow: // the path has become longer
		w.roundTrip = took / 2
	case inFlight > w.bytes/4: // a few bytes say nothing about the bandwidth
		w.bytes = max(min(w.bytes, fitting), minWindow)
	}
}
