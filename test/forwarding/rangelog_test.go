package forwarding

import (
	"fmt"
	"strings"
	"sync"

	"github.com/sluicemq/sluice/upstream/forward"
)

// A rangeLog collects the ranges in a sidecar's log. The status keeps only the newest, and a flaky server can cause
// more than those between two readings.
type rangeLog struct {
	mu     sync.Mutex
	ranges []forward.Range
}

func (l *rangeLog) Write(line []byte) (int, error) {
	var r forward.Range
	_, fields, _ := strings.Cut(string(line), " topic=")
	_, err := fmt.Sscanf(fields, "%s queue=%d track=%d from=%d to=%d cause=%s",
		&r.Source.Topic, &r.Source.Queue, &r.Source.Track, &r.From, &r.To, &r.Cause)
	if err == nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.ranges = append(l.ranges, r)
	}
	return len(line), nil
}

func (l *rangeLog) addTo(h *history) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.ranges {
		h.ranges[r] = true
	}
}
