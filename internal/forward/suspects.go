package forward

import (
	"fmt"
	"sync"
	"time"
)

// A SuspectError is a refusal whose cause may be the message, or a setting that all messages meet. The Core turns it
// into a rejection or a transient error.
type SuspectError struct {
	Err      error
	Settings string // what to check if all messages fail
}

func (e *SuspectError) Error() string { return e.Err.Error() }
func (e *SuspectError) Unwrap() error { return e.Err }

const (
	// maxSuspects is how many messages of a topic in a row count as bad without delay.
	maxSuspects = 5
	// Each further one counts after a pause that doubles, between these bounds.
	firstSuspectPause, maxSuspectPause = time.Minute, time.Hour
)

// suspects tells bad messages from a bad configuration, which the same response may mean. While the upstream accepts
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

// clear records that the upstream has stored a message of a topic.
func (s *suspects) clear(topic string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.runs, topic)
}

// judge returns a *RejectedError if a source's next message counts as bad. A dead letter was rejected before.
func (s *suspects) judge(source Source, e *SuspectError) error {
	if !source.Spooled() || s.blame(source.Topic) {
		return &RejectedError{Reason: e.Error()}
	}
	return fmt.Errorf("the last %d or more messages of %s were all rejected, so the others wait; check %s: %w", maxSuspects, source.Topic, e.Settings, e.Err)
}
