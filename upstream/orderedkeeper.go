package upstream

import (
	"maps"
	"slices"
	"sync"
)

// An orderedKeeper saves notes through a Keeper, at once or deferred, and never replaces a note by an older
// one. A plain send locks its source across network calls, for which a save of the cursors must not wait,
// so it leaves a copy of its note here.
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

// KeepNote saves n in place of the deferred note of its source.
func (k *orderedKeeper) KeepNote(n Note) { k.KeepNotes([]Note{n}) }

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
	if bulk, ok := k.Keeper.(interface{ KeepNotes([]Note) }); ok && len(notes) > 1 {
		bulk.KeepNotes(notes)
		return
	}
	for _, n := range notes {
		k.Keeper.KeepNote(n)
	}
}
