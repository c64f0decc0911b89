package identity

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
)

// A Lineage names the last starts of a sidecar's store. It is saved in the store, so a roll-back takes it back.
type Lineage struct {
	Starts int64     `json:"starts"` // 0 if the lineage is unknown
	IDs    [8]uint32 `json:"ids"`    // random and not 0, the newest first
	// Behind means that an upstream has messages of the store which the store lacks. That shows a roll-back to a
	// moment after the last start.
	Behind bool `json:"behind,omitempty"`
	// Replicated marks a pair's lineage. It begins again after each master of f62e4ff, which does not save it.
	Replicated bool `json:"replicated,omitempty"`
}

// UnmarshalJSON is for the decoder of state files, which knows no arrays.
func (l *Lineage) UnmarshalJSON(text []byte) error {
	type plain Lineage
	return json.Unmarshal(text, (*plain)(l))
}

// Next returns the lineage after another start.
func (l Lineage) Next() Lineage {
	next := Lineage{Starts: l.Starts + 1}
	next.IDs[0] = rand.Uint32() | 1
	copy(next.IDs[1:], l.IDs[:])
	return next
}

// Has reports whether a start is one of the last.
func (l Lineage) Has(id uint32) bool { return slices.Contains(l.IDs[:], id) }

// Continues reports whether l descends from an earlier lineage, or has had too many starts since to tell.
func (l Lineage) Continues(earlier Lineage) bool {
	if l.Replicated && l.Starts > 0 && l.Starts <= int64(len(l.IDs)) && !earlier.Has(l.IDs[l.Starts-1]) {
		return true // it has another first start
	}
	return l.Has(earlier.IDs[0]) || l.Starts-earlier.Starts >= int64(len(l.IDs))
}

// SetLineage sets the lineage that the process announces. It must be durable.
func (p *Process) SetLineage(l Lineage) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lineage = l
}

// MarkReplicated sets Lineage.Replicated.
func (p *Process) MarkReplicated() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lineage.Replicated = true
}

// Lineage returns what the process announces about its store.
func (w *Watch) Lineage() Lineage {
	w.process.mu.Lock()
	defer w.process.mu.Unlock()
	return w.process.lineage
}

// FoundBehind sets Lineage.Behind, and has that announced.
func (w *Watch) FoundBehind() {
	if l := w.Lineage(); !l.Behind {
		l.Behind = true
		w.process.SetLineage(l)
		w.Greet()
	}
}
