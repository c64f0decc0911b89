package fleet

import (
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/identity"
)

// FieldLineage is the field of an announcement that has an identity.Lineage as JSON.
const FieldLineage = "lineage"

// maxAbandoned bounds branches.Abandoned, to which a frozen root adds at each boot.
const maxAbandoned = 8

// branches are what a broker knows about the copies of an enrolled edge's store. A value is never changed.
type branches struct {
	Enrollment string           `json:"enrollment"`
	Current    identity.Lineage `json:"current"`
	Abandoned  []uint32         `json:"abandoned,omitempty"` // the last starts before roll-backs, the newest first

	// By the broker's date.
	RolledBack time.Time `json:"rolled_back,omitzero"`
	Returned   time.Time `json:"returned,omitzero"` // an abandoned branch came back, so there are two copies
}

// after returns the branches after an announcement. b may be nil.
func (b *branches) after(enrollment string, l identity.Lineage) *branches {
	if b == nil || b.Enrollment != enrollment {
		return &branches{Enrollment: enrollment, Current: l}
	}
	if l == b.Current {
		return b
	}
	next, forked := *b, !l.Continues(b.Current)
	next.Current = l
	if forked {
		others := slices.DeleteFunc(slices.Clone(b.Abandoned), l.Has)
		next.Abandoned = append([]uint32{b.Current.IDs[0]}, others[:min(len(others), maxAbandoned-1)]...)
	}
	switch {
	case forked && slices.ContainsFunc(b.Abandoned, l.Has):
		next.Returned = time.Now()
	case forked || l.Behind:
		next.RolledBack = time.Now()
	}
	return &next
}

// ages returns the values of Edge.RollbackAge and Edge.TurnAge. b may be nil.
func (b *branches) ages(now time.Time) (rollback, turn time.Duration) {
	if b != nil && !b.RolledBack.IsZero() {
		rollback = max(now.Sub(b.RolledBack), 1)
	}
	if b != nil && !b.Returned.IsZero() {
		turn = max(now.Sub(b.Returned), 1)
	}
	return rollback, turn
}

// Announce records the lineage of an enrolled edge.
func (t *Table) Announce(id, enrollment string, l identity.Lineage, from Peer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e, err := t.admitLocked(id, from)
	if err != nil {
		return
	}
	if next := e.branches.after(enrollment, l); next != e.branches {
		e.branches = next
		t.saver.Changed()
	}
}
