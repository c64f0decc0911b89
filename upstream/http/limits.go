package http

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// A sizeLimit follows the largest request that the server accepts, so that not every batch has to be split.
type sizeLimit struct {
	configured int

	mu    sync.Mutex
	bytes int
}

func newSizeLimit(configured int) *sizeLimit {
	return &sizeLimit{configured: configured, bytes: configured}
}

func (l *sizeLimit) get() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bytes
}

// grow follows a delivery. The limit grows slowly, because each failure wastes a request.
func (l *sizeLimit) grow() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bytes = min(l.bytes+l.bytes/64+1, l.configured)
}

// exceeded follows a request that was too large.
func (l *sizeLimit) exceeded(messages, bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if messages > 1 {
		l.bytes = min(l.bytes, bytes/2)
	} else { // that message may have caused the earlier failures
		l.bytes = l.configured
	}
}

// The requests of a round are between 1 and maxWidth.
const firstWidth, maxWidth = 4, 64

// A widthLimit follows the number of requests that the server takes from a source at once.
type widthLimit struct {
	mu    sync.Mutex
	width int
	held  int // rounds before the width may grow again
}

func (l *widthLimit) get() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.width
}

// adapt follows a round of requests, of which some may have failed for overload.
func (l *widthLimit) adapt(requests, failed int) {
	const holdFor = 32 // each failure costs a pause
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case failed == 0 && l.held > 0:
		l.held--
	case failed == 0:
		l.width = min(max(l.width, 2*requests), maxWidth)
	case failed < requests:
		l.width, l.held = requests-failed, cmp.Or(l.held, holdFor)
	case requests > 1: // probably an outage
		l.width = 1
	}
}

// A latency is the shortest of the server's last response times. It is 0 before the first.
type latency struct {
	mu   sync.Mutex
	last []time.Duration
}

func (l *latency) get() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.last) == 0 {
		return 0
	}
	return slices.Min(l.last)
}

func (l *latency) record(took time.Duration) {
	const kept = 8
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = append(l.last[max(len(l.last)+1-kept, 0):], took)
}
