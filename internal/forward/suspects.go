package forward

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/wake"
)

// A SuspectError is a refusal whose cause may be the message, or a setting that all messages meet. The Core turns it
// into a rejection or a transient error.
type SuspectError struct {
	Err      error
	Address  string // the topic or URL, if the upstream refuses that and the message has chosen it
	Settings string // what to check if all messages fail
	// Login means that wrong credentials may be the cause, so that only a later success puts Address at fault.
	Login bool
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
// and a run of bad messages still ends. If one waits for its address while later batches of the topic are stored,
// that address is at fault, and the messages for it need no pause until their source has one stored.
type suspects struct {
	waits atomic.Uint64 // that have begun so far

	mu      sync.Mutex
	runs    map[string]suspectRun // by local topic
	waiting map[Source]addressWait
}

// A suspectRun is the messages that were rejected since the last one that was stored.
type suspectRun struct {
	count int
	until time.Time
}

// An addressWait is the address for which a source's next message has had to wait.
type addressWait struct {
	address string
	number  uint64 // suspects.waits after it began
	login   bool   // as in SuspectError; then a success of any topic counts
	atFault bool
}

// blame reports whether a refused message counts as bad.
func (s *suspects) blame(source Source, e *SuspectError) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.runs == nil {
		s.runs, s.waiting = map[string]suspectRun{}, map[Source]addressWait{}
	}
	run, wait := s.runs[source.Topic], s.waiting[source]
	if wait.atFault && wait.address == e.Address {
		return true
	}
	if e.Login || time.Now().Before(run.until) {
		if e.Address != "" && wait.address != e.Address {
			s.waiting[source] = addressWait{address: e.Address, login: e.Login, number: s.waits.Add(1)}
		}
		return false
	}
	run.count++
	if run.count >= maxSuspects {
		run.until = time.Now().Add(wake.Backoff{Min: firstSuspectPause, Max: maxSuspectPause}.Base(run.count - maxSuspects))
	}
	s.runs[source.Topic] = run
	return true
}

// stored records that the upstream has stored a message of a batch that began at a number of waits.
func (s *suspects) stored(source Source, waits uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.runs, source.Topic)
	delete(s.waiting, source)
	for other, wait := range s.waiting {
		if (wait.login || other.Topic == source.Topic) && wait.number <= waits {
			wait.atFault = true
			s.waiting[other] = wait
		}
	}
}

// judge returns a *RejectedError if a source's next message counts as bad. A dead letter was rejected before.
func (s *suspects) judge(source Source, e *SuspectError) error {
	if !source.Spooled() || s.blame(source, e) {
		return &RejectedError{Reason: e.Error()}
	}
	if e.Login {
		return fmt.Errorf("%w; check the credentials, or if the message's own address is denied, it becomes a dead letter once another queue has delivered one", e.Err)
	}
	return fmt.Errorf("the last %d or more messages of %s were all rejected, so the others wait; check %s: %w", maxSuspects, source.Topic, e.Settings, e.Err)
}
