package forward

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/refusal"
)

// This file sends the probes of an experiment. A stored probe is remembered, and the messages that it has overtaken are
// reported once they are stored too (skipped.go).

var (
	errProbed   = fmt.Errorf("%w: a later message tests the upstream", ErrNextTrial)
	errWindowed = fmt.Errorf("%w, in their order", errProbed)
)

// probeIsDue reports whether the rule waits for a probe or a bundle. s may be nil.
func (s *search) probeIsDue() bool {
	return s != nil && (s.next.Step == refusal.Probe || s.next.Step == refusal.Bundle)
}

// chooseProbe returns the index of the message to send, or else 0 and the error of the batch. The slots have their
// remembered outcomes.
func (t *Transfer) chooseProbe(ms []message.Message, slots []Slot) (int, error) {
	s := t.State.search
	if !s.probeIsDue() {
		return 0, errProbed
	}
	if s.next.Step == refusal.Bundle {
		t.bundle(slots)
		return 0, errProbed
	}
	candidates, target := t.candidates(ms, slots), s.next.Target
	fitting := slices.DeleteFunc(slices.Clone(candidates), func(i int) bool {
		return slots[i].Offset < target.Floor || slots[i].Offset >= target.Ceiling
	})
	if _, ok := s.rule.Since(slots[0].Offset); !ok || len(fitting) == 0 {
		return 0, errProbed
	}
	chosen := fitting[len(fitting)-1]
	if at := slices.IndexFunc(fitting, func(i int) bool { return slots[i].Offset >= target.From }); at >= 0 {
		chosen = fitting[at]
	}
	if !target.InOrder && chosen != candidates[0] && t.caps.Windowed != nil && t.caps.Windowed(&ms[chosen]) {
		return 0, errWindowed
	}
	return chosen, errProbed
}

// candidates returns the indexes of the messages that may be probes.
func (t *Transfer) candidates(ms []message.Message, slots []Slot) (indexes []int) {
	waiting := map[string]bool{} // by key
	for i := range ms {
		if slots[i].Stored() {
			continue
		}
		blocked := false
		if t.KeepKeyOrder && !t.caps.DryRuns {
			key, _ := ms[i].Property(cmp.Or(t.KeyProperty, t.OrderingKey, message.PropertyShardingKey))
			blocked, waiting[key] = waiting[key], true
		}
		if i > 0 && !slots[i].Remembered && !blocked {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// bundle has the caller set aside the first messages, which lie within a run of refusals. It stops at one whose outcome is known.
func (t *Transfer) bundle(slots []Slot) {
	s, n := t.State.search, 0
	for n < len(slots) && slots[n].Offset < s.next.To && !slots[n].Remembered {
		t.State.forgetOutcome(slots[n].Offset)
		n++
	}
	t.result.SetAside = n
	t.result.Probe = n == len(slots)
	if !t.result.Probe {
		s.next = refusal.Action{}
	}
}

// judgeProbe returns the error of a batch that was a probe. err concerns the probe, and wraps errProbed if that was stored
// or there was none.
func (t *Transfer) judgeProbe(err error) error {
	s := t.State.search
	if !s.probeIsDue() || s.next.Step == refusal.Bundle {
		return err
	}
	s.next = refusal.Action{}
	outcome, known := t.outcomeOfProbe(err)
	if _, ok := s.rule.Since(t.firstOffset()); !ok || !known {
		return err
	}
	slot := &t.slots[t.ahead]
	if t.ahead > 0 {
		t.result.Probed = &Probed{Offset: slot.Offset, Stored: errors.Is(err, errProbed) && !t.caps.DryRuns, Passed: outcome == refusal.Passed}
	}
	if outcome == refusal.Failed || outcome == refusal.Paused {
		t.core.failedProbes.Add(1)
	}
	s.rule, s.next = s.rule.Probed(slot.Offset, outcome, t.facts(s.refused.Code))
	return t.follow()
}

// outcomeOfProbe returns false after a failure that says nothing about messages, such as that of the link.
func (t *Transfer) outcomeOfProbe(err error) (outcome refusal.Outcome, known bool) {
	closed, _ := errors.AsType[*ClosedError](err)
	suspect, _ := errors.AsType[*SuspectError](err)
	switch {
	case errors.Is(err, errWindowed):
		return refusal.Windowed, true
	case t.ahead == 0:
		return refusal.None, errors.Is(err, errProbed)
	case errors.Is(err, errProbed), t.slots[t.ahead].Partial:
		return refusal.Passed, true
	case suspect != nil && suspect.PauseStated:
		return refusal.Paused, true
	case suspect != nil && suspect.Exact, Rejection(err) != nil:
		return refusal.Invalid, true
	}
	return refusal.Failed, suspect != nil || (closed != nil && closed.Tried)
}
