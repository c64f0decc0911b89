package forward

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/wake"
)

// An orderedKeeper saves notes through a Keeper, at once or deferred, and never replaces a note by an older
// one. A source can be locked across network calls, for which a save of the cursors must not wait,
// so State.Unlock leaves a copy of its note here when a position has changed.
type orderedKeeper struct {
	Keeper

	saving sync.RWMutex // held across a save; exclusively by flush

	mu       sync.Mutex // a leaf
	deferred map[Source]Note
}

// deferNote leaves n for the next flush. The caller has locked its source.
func (k *orderedKeeper) deferNote(n Note) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.deferred == nil {
		k.deferred = map[Source]Note{}
	}
	k.deferred[n.Source] = n
}

// flush returns when the notes deferred so far, or newer ones of their sources, have been saved.
func (k *orderedKeeper) flush() {
	k.saving.Lock()
	defer k.saving.Unlock()
	k.mu.Lock()
	notes := slices.Collect(maps.Values(k.deferred))
	k.deferred = nil
	k.mu.Unlock()
	k.write(notes)
}

// KeepNotes saves notes in place of the deferred ones of their sources.
func (k *orderedKeeper) KeepNotes(notes []Note) {
	k.saving.RLock()
	defer k.saving.RUnlock()
	k.mu.Lock()
	for i := range notes {
		delete(k.deferred, notes[i].Source)
	}
	k.mu.Unlock()
	k.write(notes)
}

func (k *orderedKeeper) write(notes []Note) {
	if len(notes) > 0 {
		k.Keeper.KeepNotes(notes)
	}
}

// SavePositions makes durable where the upstream has stored the messages acknowledged so far. It must be
// called before a cursor that has passed them becomes durable, or a crash can hide their loss.
func (l *Ledger) SavePositions() { l.keeper.flush() }

const (
	// SavePositionInterval bounds the age of the saved positions if no cursor is saved.
	SavePositionInterval = 10 * time.Second
	// cutRetry is the wait for a locked source that has a cut.
	cutRetry = 250 * time.Millisecond
)

// keepPositions applies the cuts of idle sources and saves the positions, until ctx ends.
func (l *Ledger) keepPositions(ctx context.Context) {
	timer := time.NewTimer(wake.Until(SavePositionInterval))
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-l.tails.wake:
		}
		if l.tails.applyIdleCuts() {
			timer.Reset(cutRetry)
		} else {
			timer.Reset(wake.Until(SavePositionInterval))
		}
		l.SavePositions()
	}
}
