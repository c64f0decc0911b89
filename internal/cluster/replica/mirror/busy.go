package mirror

import (
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/longlock"
)

// A timedLock is a mutex that knows since when it is held.
type timedLock struct {
	mu    longlock.Mutex
	start time.Time
	since atomic.Int64 // ns after start, plus 1; 0 while it is free
}

func (l *timedLock) Lock() {
	l.mu.Lock()
	l.since.Store(int64(time.Since(l.start)) + 1)
}

func (l *timedLock) Unlock() {
	l.since.Store(0)
	l.mu.Unlock()
}

// Busy returns the age of the running change of a file, or 0. The feeds wait for that change. Busy does not.
func (s *Source) Busy() time.Duration {
	if since := s.mu.since.Load(); since != 0 {
		return time.Since(s.mu.start) - time.Duration(since-1)
	}
	return 0
}

// AwaitChange returns once the running change of a file, if there is one, has ended.
func (s *Source) AwaitChange() {
	s.mu.Lock()
	defer s.mu.Unlock()
}
