package forward

import "errors"

// This file handles the refused messages behind the first, at a receiver that responds to each message by itself.

// judgeFollower returns the error of a refused message behind the first, which is a rejection if nothing remains to be found out.
func (t *Transfer) judgeFollower(slot *Slot) error {
	e, ok := errors.AsType[*SuspectError](slot.Err)
	if !ok {
		return slot.Err
	}
	t.noteCode(e.Code)
	switch {
	case e.busy():
		return slot.Err
	case t.certain(e):
		return e.rejection()
	}
	f, h, c := t.countFailure(slot.Offset, e.Code), t.evidence().history(e.Code), t.State.search.cover
	if h.precedent() && c.includes(slot.Offset) && c.by >= f.first && f.count >= e.standard().afterPrecedent(h, 0) {
		return e.rejection()
	}
	return slot.Err
}

// sharedRepeat returns how many slots a repeat of the first may include. A receiver that responds to each message by itself
// gets all that it has refused among stored ones, so that they do not take their round trips one after the other.
func (t *Transfer) sharedRepeat(slots []Slot) int {
	s, n := t.State.search, 1
	if s == nil || !s.itemized || s.experiment == nil || t.KeepKeyOrder || !t.evidence().history(s.experiment.refusal.Code).precedent() {
		return n
	}
	for n < len(slots) && s.cover.includes(slots[n].Offset) && (slots[n].Remembered || s.failed[slots[n].Offset].count > 0) {
		n++
	}
	return n
}
