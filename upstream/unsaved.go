package upstream

import (
	"sync"

	"github.com/sluicemq/sluice/internal/longlock"
)

// unsavedPositions holds the sources whose JetStream positions have changed since their notes were saved.
type unsavedPositions struct {
	saving longlock.Mutex // held across a save

	mu     sync.Mutex // a leaf
	states map[*deliveryState]struct{}
}

func (u *unsavedPositions) add(state *deliveryState) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.states == nil {
		u.states = map[*deliveryState]struct{}{}
	}
	u.states[state] = struct{}{}
}

func (u *unsavedPositions) take() map[*deliveryState]struct{} {
	u.mu.Lock()
	defer u.mu.Unlock()
	states := u.states
	u.states = nil
	return states
}

// SavePositions makes durable where the upstream has stored the messages acknowledged so far. It must be
// called before a cursor that has passed them becomes durable, or a crash can hide their loss.
func (l *Ledger) SavePositions() {
	l.keeper.flush()
	l.unsaved.saving.Lock()
	defer l.unsaved.saving.Unlock()
	var notes []Note
	for state := range l.unsaved.take() {
		// The locks are held during the save, so that it cannot overwrite a newer one.
		state.mu.Lock()
		defer state.mu.Unlock()
		n := state.Note
		n.Sent = max(n.Sent, state.savedSent)
		notes = append(notes, n)
	}
	l.keeper.KeepNotes(notes)
}
