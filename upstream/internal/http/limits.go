package http

import (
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

// record takes the verdict on a request into account. The limit grows slowly, because each failure wastes a request.
func (l *sizeLimit) record(v verdict, messages, bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case v == stored:
		l.bytes = min(l.bytes+l.bytes/64+1, l.configured)
	case v == tooLarge && messages > 1:
		l.bytes = min(l.bytes, bytes/2)
	case v == tooLarge: // that message may have caused the earlier failures
		l.bytes = l.configured
	}
}

const (
	// maxSuspects is how many messages of a topic in a row count as bad without delay.
	maxSuspects = 5
	// Each further one counts after a pause that doubles, between these bounds.
	firstSuspectPause, maxSuspectPause = time.Minute, time.Hour
)

// suspects tells bad messages from a bad configuration, which the same status may mean. While the server accepts
// nothing of a topic, its messages become dead letters ever more slowly. So the backlog survives a wrong format,
// and a run of bad messages still ends.
type suspects struct {
	mu   sync.Mutex
	runs map[string]suspectRun // by local topic
}

// A suspectRun is the messages that were rejected since the last one that was stored.
type suspectRun struct {
	count int
	pause time.Duration
	until time.Time
}

// blame reports whether a rejected message counts as bad.
func (s *suspects) blame(topic string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	run := s.runs[topic]
	if time.Now().Before(run.until) {
		return false
	}
	if run.count++; run.count >= maxSuspects {
		run.pause = min(max(2*run.pause, firstSuspectPause), maxSuspectPause)
		run.until = time.Now().Add(run.pause)
	}
	if s.runs == nil {
		s.runs = map[string]suspectRun{}
	}
	s.runs[topic] = run
	return true
}

// clear records that the server has stored a message of a topic.
func (s *suspects) clear(topic string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.runs, topic)
}
