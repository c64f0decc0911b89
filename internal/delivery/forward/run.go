package forward

import (
	"errors"
	"slices"
	"time"
)

// A long run of rejections would take a round trip for each. If a distant probe is refused too, the caller sets the messages
// up to it aside. If it is stored, further probes halve the distance.
const (
	runPatience = 5 * time.Second
	// maxRunLetters ends the patience early: on a fast link, the runs of all sources would fill the dead-letter store.
	maxRunLetters = 500
	shortRun      = 16 // messages
)

// seeksEndOfRun reports whether a probe should follow a rejection. A series is passed only if an experiment had to pass it.
func (t *Transfer) seeksEndOfRun() bool {
	s := t.State.search
	long := time.Since(s.since) >= runPatience || t.core.rejected.Load()-s.allBefore >= maxRunLetters
	return t.MaySetAside && t.caps.Probes && s.rejected >= shortRun && long && (s.blamed || t.caps.Series == nil)
}

// chooseInRun is chooseProbe after a rejection. A run that rests on a witness ends there.
func (s *search) chooseInRun(slots []Slot) int {
	if end := slices.IndexFunc(slots, func(slot Slot) bool { return !s.cover.includes(slot.Offset) }); end >= 0 && s.blamed {
		slots = slots[:end]
	}
	switch stored := slices.IndexFunc(slots, func(s Slot) bool { return s.Stored() }); {
	case s.rejected < shortRun:
		return 0
	case stored > shortRun:
		return stored / 2
	case stored < 0 && len(slots) > shortRun:
		return len(slots) - 1
	}
	return 0
}

// judgeProbeInRun is judgeProbe after a rejection.
func (t *Transfer) judgeProbeInRun(err error) error {
	if t.ahead == 0 && isRefusal(err) {
		return errProbed
	}
	if e, ok := errors.AsType[*SuspectError](err); ok {
		witnessed := t.evidence().history(e.Code).precedent() && t.State.search.cover.includes(t.slots[t.ahead].Offset)
		if !witnessed && !t.certain(e) {
			return errProbed
		}
	}
	if isRefusal(err) {
		t.result.SetAside = t.ahead + 1
		for _, slot := range t.slots[:t.ahead+1] {
			t.State.forgetOutcome(slot.Offset)
		}
		err = errProbed
	}
	t.result.Probe = t.ahead > 0 && errors.Is(err, errProbed)
	return err
}
