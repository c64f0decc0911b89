package mqtt

import (
	"container/list"
	"maps"
	"slices"
	"sync"
	"time"
)

// A sessionTable maps users' client ids to sessions, and gives each session one holder at a time.
// The session of an absent client has a timer and no goroutine.
type sessionTable struct {
	reviews sync.WaitGroup // calls by timers, and wills of displaced sessions

	mu       sync.Mutex
	byID     map[sessionKey]*session
	absent   list.List // of *session, in the order in which their clients left
	stopping bool      // no timer runs
}

// acquire returns the session of a client id, after it has interrupted its holders. If there is
// none it returns an empty one.
func (t *sessionTable) acquire(key sessionKey) *session {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.byID[key]
	for ; s != nil && s.held; s = t.byID[key] {
		if s.released == nil {
			s.released = make(chan struct{})
		}
		s.interruptLocked()
		released := s.released
		t.mu.Unlock()
		<-released
		t.mu.Lock()
	}
	if s == nil {
		s = &session{sessionKey: key, outbox: outbox{budget: new(queueBudget)}}
		t.byID[key] = s
	}
	t.holdLocked(s)
	t.unlistLocked(s)
	return s
}

// acquireOldest returns the session whose client left first, or nil unless more than limit are absent.
func (t *sessionTable) acquireOldest(limit int) *session {
	t.mu.Lock()
	defer t.mu.Unlock()
	for e := t.absent.Front(); t.absent.Len() > limit && e != nil; e = e.Next() {
		if s := e.Value.(*session); !s.held {
			t.holdLocked(s)
			t.unlistLocked(s)
			return s
		}
	}
	return nil
}

// stale returns the stale sessions that f accepts, the longest absent first. f is called under the lock.
func (t *sessionTable) stale(f func(*session) bool) (found []*session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	for e := t.absent.Front(); e != nil; e = e.Next() {
		switch s := e.Value.(*session); {
		case s.held:
		case now.Sub(s.left) <= staleAfter:
			return found
		case f(s):
			found = append(found, s)
		}
	}
	return found
}

// acquireStale makes the caller the holder of s, and reports true, if s is still stale.
func (t *sessionTable) acquireStale(s *session) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.held || s.absence == nil || time.Since(s.left) <= staleAfter {
		return false
	}
	t.holdLocked(s)
	t.unlistLocked(s)
	return true
}

func (t *sessionTable) holdLocked(s *session) {
	if s.held = true; s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
}

func (t *sessionTable) unlistLocked(s *session) {
	if s.absence != nil {
		t.absent.Remove(s.absence)
		s.absence = nil
	}
}

func (s *session) interruptLocked() {
	if s.interrupt != nil {
		s.interrupt()
		s.interrupt = nil
	}
}

func (s *session) releaseLocked() {
	if s.held, s.interrupt = false, nil; s.released != nil {
		close(s.released)
		s.released = nil
	}
}

// setInterrupt has f called once, as soon as the session is wanted or the server stops. f must not block.
func (t *sessionTable) setInterrupt(s *session, f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.interrupt = f; s.released != nil || t.stopping {
		s.interruptLocked()
	}
}

// replace releases old, which may be nil, and makes the caller the holder of s. It returns the number of sessions.
func (t *sessionTable) replace(old, s *session) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.held, t.byID[s.sessionKey] = true, s; old != nil {
		old.releaseLocked()
	}
	return len(t.byID)
}

// remove releases a session that has ended.
func (t *sessionTable) remove(s *session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.byID, s.sessionKey)
	t.unlistLocked(s)
	s.releaseLocked()
}

// park releases the session of an absent client. Unless it is acquired within wait, review is called as its holder.
func (t *sessionTable) park(s *session, wait time.Duration, review func(*session)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.releaseLocked(); s.absence == nil {
		s.absence = t.absent.PushBack(s)
	}
	if t.stopping {
		return
	}
	s.timer = time.AfterFunc(wait, func() {
		if t.beginReview(s) {
			defer t.reviews.Done()
			review(s)
		}
	})
}

func (t *sessionTable) beginReview(s *session) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.held || s.absence == nil || t.stopping {
		return false
	}
	t.holdLocked(s)
	t.reviews.Add(1)
	return true
}

// beginStop ends reviews, and interrupts all holders.
func (t *sessionTable) beginStop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopping = true
	for _, s := range t.byID {
		s.interruptLocked()
	}
}

// acquireAll empties the table and returns its sessions. Call it after beginStop, once all connections have ended.
func (t *sessionTable) acquireAll() []*session {
	t.reviews.Wait()
	t.mu.Lock()
	defer t.mu.Unlock()
	all := slices.Collect(maps.Values(t.byID))
	for _, s := range all {
		t.holdLocked(s)
		t.unlistLocked(s)
	}
	clear(t.byID)
	return all
}
