package retention

import (
	"slices"
	"sync"

	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
)

// A Hook is asked before the records before a log offset are deleted. An error keeps them. See spool.Holder.
type Hook func(before int64) error

type hooks struct {
	log    *commitlog.Log
	queues *consumequeue.Store

	mu  sync.Mutex
	all []Hook // replaced, never modified
	// All hooks have released the records before the offset released. The copies that they appended
	// for those records end at copiesEnd.
	released, copiesEnd int64
}

// AddHook adds a Hook.
func (m *Manager) AddHook(hook Hook) {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := &m.hooks
	h.mu.Lock()
	defer h.mu.Unlock()
	h.all, h.released = append(slices.Clip(h.all), hook), 0
}

// ask returns the first reason to keep the records before an offset. It asks all hooks, because each
// may need time. If there is no reason, the log must be durable up to copiesEnd before the deletion.
//
// copiesEnd is fixed when the hooks first agree. Later copies replace other records, so the periodic
// flush has usually passed copiesEnd by the time of the deletion, and one flush serves many segments.
func (h *hooks) ask(before int64) (copiesEnd int64, first error) {
	dispatched := h.queues.Dispatched()
	h.mu.Lock()
	all := h.all
	h.mu.Unlock()
	for _, hook := range all {
		if err := hook(before); err != nil && first == nil {
			first = err
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case first != nil && before <= h.released || len(all) != len(h.all):
		h.released = 0
		return h.log.ReservedEnd(), first
	case before > dispatched: // the hooks cannot know all of these records yet
		return h.log.ReservedEnd(), first
	case first == nil && before > h.released:
		h.released, h.copiesEnd = before, h.log.ReservedEnd()
	}
	return h.copiesEnd, first
}

// object returns the first reason to keep the records before an offset, or nil.
func (h *hooks) object(before int64) error {
	_, err := h.ask(before)
	return err
}
