package retention

import (
	"slices"
	"sort"
	"sync"

	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
)

// A Hook is asked before the records before a log offset are deleted. An error keeps them. See spool.Holder.
type Hook func(before int64) error

type hooks struct {
	log    *commitlog.Log
	queues *consumequeue.Store

	mu       sync.Mutex
	all      []Hook    // replaced, never modified
	releases []release // by ascending offset
}

// A release records that all hooks have agreed to delete the records before an offset, and where the
// copies that they had appended by then end.
type release struct{ before, copiesEnd int64 }

// AddHook adds a Hook.
func (m *Manager) AddHook(hook Hook) {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := &m.hooks
	h.mu.Lock()
	defer h.mu.Unlock()
	h.all, h.releases = append(slices.Clip(h.all), hook), nil
}

// DeferDeletion keeps all messages until allow is called.
func (m *Manager) DeferDeletion() (allow func()) {
	m.Pause(func() { m.deferred.Store(true) })
	return func() {
		m.Pause(func() { // a running pass must not delete by what it has found during the deferral
			m.updateNeeds()
			m.deferred.Store(false)
		})
		m.dir.SpaceCheck.Notify()
	}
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
	base := h.log.Base()
	h.releases = slices.DeleteFunc(h.releases, func(r release) bool { return r.before <= base })
	i := sort.Search(len(h.releases), func(i int) bool { return h.releases[i].before >= before })
	switch {
	case first != nil:
		h.releases = h.releases[:i]
	case before > dispatched || len(all) != len(h.all): // a hook cannot know all of these records yet, or was not asked
	case i < len(h.releases):
		return h.releases[i].copiesEnd, nil
	default:
		h.releases = append(h.releases, release{before, h.log.ReservedEnd()})
	}
	return h.log.ReservedEnd(), first
}

// object returns the first reason to keep the records before an offset, or nil.
func (h *hooks) object(before int64) error {
	_, err := h.ask(before)
	return err
}

// maxHookLead is about the most that a log grows between two periodic flushes.
const maxHookLead = 256 << 20

// askHooksAhead asks for the segments that the size limit will delete within a quarter of the log, at most
// maxHookLead. With small segments, askHooksEarly comes so late that each deletion would need a flush. It
// stops at the first objection, so the hooks copy one segment at a time.
func (m *Manager) askHooksAhead() {
	quota, segs := m.segments.Quota(), m.segments.Segments()
	maxBytes := m.maxBytes()
	lead := min(maxBytes/4, maxHookLead)
	if !m.o.AsyncFlush || lead < 2*quota {
		return
	}
	excess := m.countedBytes() + lead - m.limit(maxBytes)
	for _, seg := range segs[:len(segs)-1] {
		if excess <= 0 || m.hooks.object(seg.End()) != nil {
			return
		}
		excess -= seg.Bytes()
	}
}
