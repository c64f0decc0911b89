package retention

import (
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
)

// An idle store has a pass only every wake.IdleInterval. That must not widen the time in which an append
// misses a full disk or a lost file, so the first append afterwards waits for a pass.

// BeforeAppend notes the work. If the store was idle, it waits for a pass, but at most Interval: the disk may
// hang, or the pass may need a lock of the caller. The caller must not hold the append lock.
func (m *Manager) BeforeAppend() {
	m.dir.Activity.Note()
	if passed := m.idle.Load(); passed != nil {
		m.dir.SpaceCheck.Notify()
		select {
		case <-*passed:
		case <-time.After(Interval):
			if m.idle.CompareAndSwap(passed, nil) {
				close(*passed)
			}
		}
	}
}

// setIdle ends the waits of BeforeAppend, and says whether later calls must wait.
func (m *Manager) setIdle(idle bool) {
	var next *chan struct{}
	if idle {
		next = new(make(chan struct{}))
	}
	if passed := m.idle.Swap(next); passed != nil {
		close(*passed)
	}
}

// unfinished reports whether a pass may have work before wake.IdleInterval is over, even without appends.
func (m *Manager) unfinished() bool {
	// Other replicas act on this one's sample of the disk.
	if m.log.Role() != commitlog.Standalone || m.Err() != nil || m.Shortage() > 0 || m.segments.Usage().Pinned > 0 {
		return true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.compactor.failures > 0 || len(m.expired(wake.IdleInterval)) > 0
}
