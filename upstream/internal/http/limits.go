package http

import "sync"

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
