package forward

import (
	"time"
)

// Sizes in bytes of spool records, after compression.
const (
	// ProbeBytes is the size of a batch that tests a link. Even a narrow one carries it in less than a round trip.
	ProbeBytes    = 2 << 10
	minWindow     = 2 * ProbeBytes
	initialWindow = 6 * ProbeBytes
	maxWindow     = 32 << 20
)

const (
	// batchesPerWindow keeps the link busy while one batch waits for its acknowledgement.
	batchesPerWindow = 3
	// A batch may wait in queues for a round trip and jitter. Beyond longQueue, half a round trip must do, because
	// the first message of a topic waits several times: for its route, its cursor and itself.
	jitter, longQueue = 120 * time.Millisecond, 700 * time.Millisecond
	// While nothing queues, a window grows by a factor of up to maxGrowth in each round trip. If the link turns out
	// to have been full, that queues data for about maxOvershoot, less two round trips for a topic's look-ups.
	maxGrowth, maxOvershoot = 16, 2800 * time.Millisecond
	// windowLife is how long a size holds that no batch confirms.
	windowLife = 10 * time.Second
	// longestRoundTrip bounds what the time of a large message is taken for.
	longestRoundTrip = 1500 * time.Millisecond
)

// A Window is the number of bytes that may be in flight to an upstream. It is large enough to fill the
// link and small enough that live data does not wait long behind it. The zero value is that of an unknown link.
//
// By Little's law, a batch that was acknowledged after some time with n bytes in flight shows that the
// link carries at least n bytes in that time. The window is what the link carries in the target time.
type Window struct {
	bytes     int64
	shrunk    time.Time     // earlier batches have waited behind a larger window
	peak      int64         // the largest size since shrunk; it is quickly regained after it has expired
	expires   time.Time     // of bytes: a link that is hardly used may have become narrow
	roundTrip time.Duration // of the quickest batch
	quickest  int64         // bytes of that batch
	queued    bool          // the last batch took clearly longer
}

// Bytes returns the size of the window.
func (w *Window) Bytes() int64 {
	if time.Now().After(w.expires) {
		return initialWindow
	}
	return w.bytes
}

// BatchBytes returns the size of the next batch.
func (w *Window) BatchBytes() int64 { return w.Bytes() / batchesPerWindow }

// SerialBytes returns what senders share that have one batch in flight at a time. It is more than the window,
// because their batches find empty queues and leave the link idle for a round trip.
func (w *Window) SerialBytes() int64 {
	return int64(float64(w.Bytes()) * (1 + min(longQueue.Seconds()/w.target().Seconds(), 0.5)))
}

// target returns how long a batch may take.
func (w *Window) target() time.Duration {
	return w.roundTrip + min(w.roundTrip+jitter, max(longQueue, w.roundTrip/2))
}

// UpdateApart is Update for a large message outside the window. A slow one is left out: its time could pass for
// the round trip, so that the window would have space for the next one.
func (w *Window) UpdateApart(bytes int64, took time.Duration) {
	if took <= max(w.target(), longestRoundTrip) {
		w.Update(bytes, bytes, took)
	}
}

// Update takes a batch of the given bytes into account that was acknowledged after took. inFlight is the number of
// bytes that were in flight when it was sent, its own included.
func (w *Window) Update(bytes, inFlight int64, took time.Duration) {
	size, took := w.Bytes(), max(took, time.Millisecond)
	if w.roundTrip == 0 || took < w.roundTrip {
		w.roundTrip, w.quickest = took, bytes
	}
	target := w.target()
	// A batch stands for its part of the window, or a few senders with one batch at a time would never get larger ones.
	load := max(inFlight, min(batchesPerWindow*bytes, size))
	fitting := float64(load) * min(target.Seconds()/took.Seconds(), maxGrowth)
	// What a batch has more than the quickest one has passed in the time that it took longer.
	fitting = max(fitting, float64(bytes-max(w.quickest, minWindow))*min(w.roundTrip.Seconds()/(took-w.roundTrip).Seconds(), maxGrowth))
	queued := took > w.roundTrip+max(w.roundTrip/8, jitter/2)
	if !queued && !w.queued { // one quick batch may have passed the queue on a connection of its own
		growth := min(max((maxOvershoot-2*took).Seconds()/took.Seconds(), 2), maxGrowth)
		fitting = max(fitting, float64(inFlight)*growth, float64(min(2*maxGrowth*bytes, w.peak)))
	}
	switch {
	case took <= target, bytes > size/2 && int64(fitting) > size: // see SerialBytes
		size = max(size, int64(fitting))
	case size == minWindow && inFlight <= max(2*minWindow, bytes) && time.Since(w.shrunk) >= took: // the path has become longer
		w.roundTrip, w.quickest = took, bytes
	case size > minWindow:
		size, w.peak, w.shrunk = min(size, int64(fitting)), 0, time.Now()
	}
	w.peak = max(w.peak, size)
	w.bytes, w.queued = min(max(size, minWindow), maxWindow), queued
	if took > target || int64(fitting) >= size/2 {
		w.expires = time.Now().Add(windowLife + 2*took)
	}
}
