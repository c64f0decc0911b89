package forward

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// A probe is one message that is sent ahead of its turn. If it is stored, it is remembered, and the messages that it
// has overtaken are reported once they are stored too. It has two uses:
//
//   - While a refused message waits, probes at growing distances look for proof that the settings work.
//   - A long run of rejections would take a round trip for each. If a distant probe is refused too, the caller sets
//     the messages up to it aside. If it is stored, further probes halve the distance.
const (
	runPatience = 15 * time.Second
	// maxRunLetters ends the patience early: on a fast link, the runs of all sources would fill the dead-letter store.
	maxRunLetters = 500
	shortRun      = 16 // messages
	probeGrowth   = 8
)

var errProbed = fmt.Errorf("%w: a later message was sent to test the upstream", ErrRestart)

// chooseProbe returns the index of the message to send, or 0 for none. The slots have their remembered outcomes.
func (s *search) chooseProbe(slots []Slot) int {
	last, stored := len(slots)-1, slices.IndexFunc(slots, func(s Slot) bool { return s.Stored() })
	switch {
	case s == nil, stored >= 0 && (stored <= shortRun || s.waiting != nil):
		return 0
	case stored >= 0:
		return stored / 2
	case s.waiting == nil && last < shortRun:
		return 0
	case s.waiting == nil:
		return last
	}
	s.expireProbes()
	untried := slices.IndexFunc(slots, func(slot Slot) bool { return slot.Offset >= s.probedTo })
	if untried < 0 {
		return 0
	}
	i := min(max(probeGrowth*(untried-1), 1), last)
	s.probedTo = slots[i].Offset + 1
	return i
}

// chooseSeries is chooseProbe among the first messages of the other series.
func (s *search) chooseSeries(ms []message.Message, slots []Slot, seriesOf func(*message.Message) string) int {
	if s == nil || s.waiting == nil || slices.ContainsFunc(slots, func(s Slot) bool { return s.Stored() }) {
		return 0
	}
	s.expireProbes()
	seen := map[string]bool{seriesOf(&ms[0]): true}
	for i := 1; i < len(ms) && len(seen) <= shortRun; i++ {
		if Rejection(slots[i].Err) != nil { // it will not be sent again, so the next one may pass it
			continue
		}
		series := seriesOf(&ms[i])
		if !seen[series] && slots[i].Offset >= s.probedTo {
			s.probedTo = slots[i].Offset + 1
			return i
		}
		seen[series] = true
	}
	return 0
}

func (s *search) expireProbes() {
	if time.Since(s.probedAt) >= evidenceAge {
		s.probedAt, s.probedTo = time.Now(), 0
	}
}

// judgeProbe returns the result of a batch that was a probe. err concerns the probe, and is errProbed if that was stored
// or there was none.
func (t *Transfer) judgeProbe(err error) error {
	s := t.State.searching()
	refused := isRefusal(err) || errors.As(err, new(*ClosedError)) && t.core.closer.Load() != nil
	switch {
	case !refused && !errors.Is(err, errProbed):
		return err
	case s.waiting == nil:
		t.result.Probe = t.ahead > 0
		if refused {
			t.result.SetAside = t.ahead + 1
			for _, slot := range t.slots[:t.ahead+1] {
				t.State.forgetOutcome(slot.Offset)
			}
		}
	case refused:
		t.result.Probe = true
	case s.storedTo <= t.slots[0].Offset:
		return s.waiting
	}
	return errProbed
}
