package forward

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// A probe is one message that is sent ahead of its turn, as the witness of an experiment or to find the end of a run of
// rejections (run.go). If it is stored, it is remembered, and the messages that it has overtaken are reported once they are
// stored too. Probes directly follow a failure of the first message, so an outage rarely ends between them.

// A sweep is the probes of an experiment.
type sweep struct {
	due          bool      // the next batch is a probe
	notBefore    time.Time // of the next series
	step         int       // see distance
	hesitations  int       // failures of the first message since a probe became due
	failures     int
	failedBefore int  // failures when the experiment began to confirm
	exhausted    bool // every other message has been tried
}

// A reach bounds the probes of a topic while none of its messages gets through.
type reach struct {
	near   int // probes that pass no untried message of their key
	budget int // probes in quick succession; afterwards they come one at a time, and prefer the newest message
}

var (
	usualReach = reach{near: 4, budget: 12}
	// wideReach applies after a precedent, when bad messages are more likely than an outage.
	wideReach = reach{near: 16, budget: 32}
)

// maxProbePause returns the longest wait between the probes of an outage.
func (e *SuspectError) maxProbePause() time.Duration {
	if e.Ordered && !e.scans() {
		return 2 * time.Minute
	}
	return 30 * time.Second
}

// scans reports whether probes try each message once, in order. That passes only messages which the receiver has called invalid.
func (e *SuspectError) scans() bool { return e.Ordered && e.Exact }

// codeUnknown stands for the failure of a probe that is no SuspectError.
const codeUnknown = -2

var errProbed = fmt.Errorf("%w: a later message tests the upstream", ErrNextTrial)

func (t *Transfer) reach(x *experiment) (r reach, spent bool) {
	if x.refusal.scans() {
		return reach{near: math.MaxInt}, false
	}
	r = usualReach
	if t.evidence().history(x.refusal.Code).precedent() {
		r = wideReach
	}
	return r, t.evidence().delivered().failedProbes >= r.budget
}

// distance returns how many offsets a probe skips: none at first, then twice and four times as many as were tried, and then
// eight times more at each step.
func (r reach) distance(step int) int64 {
	const maxShift = 40
	far := step - r.near
	if far < 0 {
		return 0
	}
	return int64(r.near)<<min(max(far+1, 3*far-1), maxShift) - 1
}

// origin returns the offset from which a sweep counts. The neighbors of a stored message are the most likely to be good.
func (s *search) origin() int64 {
	if s.experiment.refusal.scans() {
		return max(s.experiment.offset+1, s.probedTo)
	}
	return max(s.experiment.offset+1, s.nearGood)
}

// renewCandidates lets the messages that have failed be probes again, because the receiver may have changed.
func (s *search) renewCandidates() {
	for offset, f := range s.failed {
		f.tried = false
		s.failed[offset] = f
	}
}

// askForProbe returns the error that has the caller send a probe at once, or after the pause that the server has named.
func (t *Transfer) askForProbe(x *experiment) error {
	s := t.State.search
	r, spent := t.reach(x)
	ahead := &Lookahead{From: s.origin() + r.distance(x.step), Tried: t.State.knownOffsets()}
	if spent {
		ahead.From = math.MaxInt64
	}
	for offset, f := range s.failed {
		ahead.Tried[offset] = ahead.Tried[offset] || f.tried
	}
	x.due, t.result.Probe, t.result.Lookahead, t.result.Blocked = true, true, ahead, x.blockage(0)
	if x.refusal.PauseStated && !t.MayProbe {
		return x.refusal.Err
	}
	return errNextAttempt(x.refusal)
}

// chooseProbe returns the index of the message to send, or 0 for none. The slots have their remembered outcomes.
func (t *Transfer) chooseProbe(ms []message.Message, slots []Slot) int {
	switch s := t.State.search; {
	case s == nil || !t.caps.Probes:
		return 0
	case s.experiment == nil:
		return s.chooseInRun(slots)
	case s.experiment.offset != slots[0].Offset:
		return 0
	}
	return t.chooseWitness(ms, slots)
}

func (t *Transfer) chooseWitness(ms []message.Message, slots []Slot) int {
	s, x := t.State.search, t.State.search.experiment
	untried, firstOfKey := t.candidates(ms, slots)
	if len(untried) == 0 {
		return 0
	}
	r, spent := t.reach(x)
	last, distance := untried[len(untried)-1], r.distance(x.step)
	if spent && slots[last].Offset >= s.probedTo {
		return last
	}
	x.step++
	if distance == 0 && !x.refusal.scans() {
		untried = slices.Concat(firstOfKey, untried)
	}
	for _, i := range untried {
		if slots[i].Offset >= s.origin()+distance {
			return i
		}
	}
	x.step = 0
	if x.refusal.scans() {
		return 0
	}
	// The messages before the first witness may all be bad. But a single success must not condemn a long backlog.
	needsProbes := x.contested(t.ofAllTopics().history(x.refusal.Code))
	if x.phase == confirming && !needsProbes && slots[last].Offset < s.storedTo && (s.blamed || s.storedTo-x.offset <= shortRun) {
		return 0
	}
	return last
}

// candidates returns the indexes of the messages that may be probes, and of those that no waiting message of their key precedes.
func (t *Transfer) candidates(ms []message.Message, slots []Slot) (untried, firstOfKey []int) {
	seen := map[string]bool{}
	for i := range ms {
		if slots[i].Stored() {
			continue
		}
		key := t.keyOf(&ms[i])
		first := !seen[key]
		seen[key] = true
		if i == 0 || slots[i].Remembered || t.State.search.failed[slots[i].Offset].tried || t.KeepKeyOrder && !first {
			continue
		}
		untried = append(untried, i)
		if first {
			firstOfKey = append(firstOfKey, i)
		}
	}
	return untried, firstOfKey
}

func (t *Transfer) keyOf(m *message.Message) string {
	key, _ := m.Property(cmp.Or(t.KeyProperty, t.OrderingKey, message.PropertyShardingKey))
	if t.caps.Series != nil && !t.KeepKeyOrder {
		return key + "\x00" + t.caps.Series(m)
	}
	return key
}

// judgeProbe returns the result of a batch that was a probe. err concerns the probe, and is errProbed if that was stored
// or there was none.
func (t *Transfer) judgeProbe(err error) error {
	if closed, ok := errors.AsType[*ClosedError](err); ok && closed.Tried {
		err = closed.refusal()
	}
	if t.ahead > 0 {
		t.result.Probed = &Probed{Offset: t.slots[t.ahead].Offset, Stored: errors.Is(err, errProbed)}
	}
	s := t.State.searching()
	x := s.experiment
	if x == nil {
		return t.judgeProbeInRun(err)
	}
	x.due = false
	switch {
	case t.ahead == 0 && (!errors.Is(err, errProbed) || x.offset != t.slots[0].Offset):
		return err
	case t.ahead == 0:
		x.exhausted = true
		if x.phase == seeking {
			s.renewCandidates()
		}
		return t.endSweep(x)
	case t.result.Probed.Stored, t.slots[t.ahead].Partial:
		x.exhausted, x.notBefore, t.result.Blocked = false, time.Time{}, x.blockage(0)
		x.passedProbes++
		return errProbed
	}
	return t.probeFailed(x, err)
}

// probeFailed asks for the next probe, or ends the sweep.
func (t *Transfer) probeFailed(x *experiment, err error) error {
	s, at, code := t.State.search, t.slots[t.ahead].Offset, codeUnknown
	if e, ok := errors.AsType[*SuspectError](err); ok {
		code = e.Code
		t.noteCode(code)
	}
	x.exhausted = x.exhausted && s.failed[at].count > 0
	t.countFailure(at, code)
	t.evidence().recordFailedProbe()
	t.ofAllTopics().recordFailedProbe()
	x.failures, s.probedTo = x.failures+1, max(s.probedTo, at+1)
	x.notBefore = time.Now().Add(min(t.outageAge(x)/2, x.refusal.maxProbePause()))
	if !isRefusal(err) {
		return err
	}
	if _, spent := t.reach(x); spent || t.result.RetryAfter > 0 { // after a pause, the first message has the first chance
		return t.endSweep(x)
	}
	return t.askForProbe(x)
}
