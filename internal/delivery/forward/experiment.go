package forward

import (
	"fmt"
	"time"
)

// An experiment finds out whether the first message of a source is the cause of its refusals. It is only if it keeps failing
// while others get through. Such another message is a witness: one that any source of the topic sends in its turn, or else
// a probe (probe.go).
//
//	seeking ── witness ──▶ repeating ── enough failures ──▶ confirming ── witness, or none to try ──▶ one more failure rejects it
//	   ▲                                                         │
//	   └────────────────────── the probes fail ──────────────────┘
//
// Seeking is what an outage looks like, so its pauses grow. The repeats outlast a server that is flaky or recovering, and the
// second witness shows that no outage has begun meanwhile. Nothing of this is saved: after a restart it begins again.
type experiment struct {
	offset   int64
	refusal  *SuspectError // the last one
	since    time.Time
	failedAt time.Time
	failedIn attempt // the newest that had started by then
	// witnessAfter is failedIn, or the one before while it has nothing to try, because its only witness may have overlapped the last failure.
	witnessAfter attempt

	phase        phase
	witnessedAt  time.Time // start of the repeats
	cleanSince   time.Time // a moment before the witness; see contested
	repeats      int
	codes        map[int]int // of those, by SuspectError.Code
	passedProbes int         // since the repeats began
	unconfirmed  time.Time   // cleanSince of the last series of repeats that has found no second witness, or zero
	direct       bool        // a witness has got through after the first failure
	sweep
}

type phase uint8

const (
	seeking phase = iota
	repeating
	confirming
	confirmed // there is nothing left to try
)

// noteWitness finds out, before a batch is sent, whether another message has been stored since its first one last failed.
// Under a quota that has let others wait too, those may merely have been quicker.
func (t *Transfer) noteWitness() {
	s := t.State.search
	if s == nil || s.experiment == nil {
		return
	}
	x := s.experiment
	competes := x.refusal.busy() && t.core.throttledWithin(evidenceAge+2*RetryAfter(x.refusal))
	t.witnessed = s.cover.by > x.failedIn || !competes && t.evidence().delivered().last > x.witnessAfter
	t.Probe = t.Probe || x.due && !t.MayProbe && !t.Continues
}

// judgeSuspect takes the next step after a refusal of the first message that is not accepted.
func (t *Transfer) judgeSuspect(e *SuspectError) error {
	s, at := t.State.searching(), t.slots[t.result.Accepted].Offset
	if !t.several && (t.certain(e) || at+1 == s.rejectedTo) { // in the latter case the caller had no space for it
		rejection := e.rejection()
		if e.Ordered && t.slots[t.result.Accepted].overtaken {
			rejection.Reason += "; a later message was sent ahead of it to test the server"
		}
		return t.reject(rejection, false)
	}
	x := s.experiment
	if x == nil || x.offset != at {
		x = &experiment{offset: at, since: time.Now(), failedAt: time.Now(), codes: map[int]int{}}
		s.experiment, t.witnessed = x, false
	}
	t.noteCode(e.Code)
	previous := x.failedAt
	x.noteFailure(e, attempt(t.core.ledger.attempts.Load()), t.witnessed)
	t.core.refusingSince.CompareAndSwap(nil, new(x.failedAt))
	if e.busy() && t.ordinaryQuota(x) {
		if s.failed[at].code == e.Code {
			x.phase = seeking
		}
		return e.Err
	}
	if t.several {
		s.to = t.requestedTo
		if t.needsNoPause(e) {
			return errNextAttempt(e)
		}
		return e.Err
	}
	s.alone = true
	f := t.countFailure(at, e.Code)
	t.weighWitness(x, f, previous)
	x.codes[e.Code]++
	if x.phase == seeking {
		return t.seek(x)
	}
	return t.repeat(x, f)
}

// noteFailure records a refusal of the message. newest is the last attempt that any source has started.
func (x *experiment) noteFailure(e *SuspectError, newest attempt, witnessed bool) {
	x.witnessAfter = newest
	if x.phase == seeking && x.exhausted && !witnessed && x.refusal.Code == e.Code {
		x.witnessAfter = x.failedIn
	}
	x.refusal, x.failedAt, x.failedIn, x.due = e, time.Now(), newest, false
}

// weighWitness moves the experiment on if a message has got through since the previous failure.
func (t *Transfer) weighWitness(x *experiment, f failure, previous time.Time) {
	s := t.State.search
	if t.began.Sub(previous) > 2*(evidenceAge+RetryAfter(x.refusal)) { // an outage lies between the witnesses and now
		x.phase, x.direct, x.unconfirmed = seeking, false, time.Time{}
	}
	// The first refusal with a code may have begun an outage, so earlier witnesses do not count for that code.
	codeSince := s.codes[f.code]
	t.witnessed = t.witnessed && codeSince < t.attempt
	if t.witnessed {
		s.cover = cover{max(s.storedTo, s.probedTo), x.failedIn, time.Now()}
	}
	if s.cover.by < codeSince && !t.hasDeadLetters() {
		x.phase, x.direct = seeking, false
		return
	}
	covered := x.offset < s.cover.to && time.Since(s.cover.at) < firstWitnessAge
	// A near witness may have been chosen for its key, and then says nothing about the messages before it.
	inRun := s.rejected >= minRun || s.rejected > 0 && time.Since(s.cover.at) < burstTime && s.storedTo-x.offset > shortRun
	trusted := t.evidence().history(f.code).repeats == 0 // at a flaky server, that a message was overtaken says nothing about it
	x.direct = x.direct || t.witnessed || trusted && s.cover.includes(x.offset) && (inRun || s.cover.by >= f.first)
	if x.phase == seeking && (t.witnessed || covered || t.hasDeadLetters()) {
		x.phase, x.repeats, x.passedProbes = repeating, 0, 0
		clear(x.codes)
		if covered && s.cover.at.Before(previous) {
			previous = s.cover.at
		}
		x.witnessedAt, x.cleanSince = time.Now(), previous.Add(-burstTime)
	}
	x.repeats++
}

// seek asks for a probe if one is due, and otherwise lets the message wait.
func (t *Transfer) seek(x *experiment) error {
	early := t.outageAge(x) < x.refusal.standard().delay && !t.evidence().history(x.refusal.Code).precedent()
	if early || time.Now().Before(x.notBefore) || !t.caps.Probes {
		return t.waitForOthers(x)
	}
	if t.hesitates(x) {
		err := t.waitForOthers(x)
		t.result.Blocked.Pause = 0
		return err
	}
	x.hesitations = 0
	return t.askForProbe(x)
}

// hesitates reports whether the message gets another quick attempt before a probe may overtake it: at a receiver that would
// then refuse it, and at one that has just been flaky.
func (t *Transfer) hesitates(x *experiment) bool {
	h := t.evidence().history(x.refusal.Code)
	x.hesitations++
	switch {
	case x.refusal.scans(), x.exhausted && x.failures == 0: // in the latter case it has waited alone
		return false
	case !x.refusal.Ordered:
		return x.hesitations < h.repeats && t.outageAge(x) < maxPause && !h.precedent()
	case x.failures > 0, h.precedent(), x.refusal.PauseStated:
		return x.hesitations < laterHesitations
	}
	return x.hesitations < firstHesitations+h.repeats
}

// repeat rejects a message that has a witness and has failed often enough, and otherwise arranges the next attempt.
func (t *Transfer) repeat(x *experiment, f failure) error {
	h := t.evidence().history(f.code)
	if pause, more := t.nextRepeat(x, f, h); more {
		return t.retryAfter(x, pause)
	}
	if t.hasSecondWitness(x, h) {
		if !t.hasDeadLetters() && x.mostly(f.code) {
			t.evidence().recordBlame(f.code)
		}
		return t.reject(x.refusal.rejection(), true)
	}
	x.phase, x.step, x.failedBefore = confirming, 0, x.failures
	if !t.caps.Probes {
		return t.endSweep(x)
	}
	return t.askForProbe(x)
}

// mostly reports whether nearly all repeats have got a code. Any other may come from trouble that all messages meet.
func (x *experiment) mostly(code int) bool { return 4*x.codes[code] >= 3*x.repeats }

// contested reports whether other messages have failed in the same way and then got through since about the first witness. The
// server may then serve a few messages now and again, for which the sources compete.
func (x *experiment) contested(h codeHistory) bool { return h.passedAt.After(x.cleanSince) }

// hasSecondWitness reports whether the receiver is known to work now. In a contest only probes show that, because they
// alternate with the failures of the message.
func (t *Transfer) hasSecondWitness(x *experiment, h codeHistory) bool {
	switch {
	case x.phase == confirmed, t.hasDeadLetters(), x.direct && h.precedent():
		return true
	case x.contested(h):
		return x.passedProbes >= contestedProbes
	}
	return t.witnessed || t.ofAllTopics().history(x.refusal.Code).passedAt.Before(x.unconfirmed)
}

// nextRepeat reports whether the message must fail more often, and after what pause.
func (t *Transfer) nextRepeat(x *experiment, f failure, h codeHistory) (pause time.Duration, more bool) {
	std, rejected := x.refusal.standard(), t.State.search.rejected
	if t.hasDeadLetters() {
		h.repeats = deadLetterRepeats(h, rejected)
	}
	switch {
	case rejected >= minRun && h.precedent() && h.blames >= minRun, rejected > 0 && t.hasDeadLetters():
		return 0, f.count < std.inRun+h.repeats
	case h.precedent():
		return std.spacing, f.count < std.afterPrecedent(h, time.Since(x.since))
	}
	missing, left := minRepeats+min(2*x.failures, maxProbeRepeats)+h.repeats-x.repeats, std.patience-time.Since(x.witnessedAt)
	if left <= -std.patience && h.repeats == 0 {
		missing = slowRepeats - x.repeats
	}
	return max(left, 0) / time.Duration(max(missing, 1)), missing > 0 || left > 0
}

// endSweep follows the last of a series of probes, none of which has got through.
func (t *Transfer) endSweep(x *experiment) error {
	if x.phase != confirming {
		return t.waitForOthers(x)
	}
	if x.failures > x.failedBefore || !t.caps.Probes || t.mayBeOutage(x) {
		x.phase, x.unconfirmed, x.direct, t.State.search.cover = seeking, x.cleanSince, false, cover{}
		return t.waitForOthers(x)
	}
	x.phase = confirmed
	return t.retryAfter(x, 0)
}

// mayBeOutage reports whether other sources cast doubt on the only witness of a message. If that has ended an outage in another
// source, the message may have had no turn before the next outage began.
func (t *Transfer) mayBeOutage(x *experiment) bool {
	all := t.ofAllTopics()
	d, overtaken := all.delivered(), t.State.search.storedTo > x.offset
	return d.failedProbes >= outageProbes || d.recoveredAt.After(x.cleanSince) && !overtaken || x.contested(all.history(x.refusal.Code))
}

// outageAge returns how long the message, or the receiver as a whole, has met nothing but refusals.
func (t *Transfer) outageAge(x *experiment) time.Duration {
	if since := t.core.refusingSince.Load(); since != nil && since.Before(x.since) {
		return time.Since(*since)
	}
	return time.Since(x.since)
}

func (x *experiment) blockage(pause time.Duration) *Blockage {
	return &Blockage{Offset: x.offset, Since: x.since, Reason: x.refusal.Error(), OthersPass: x.phase != seeking, Pause: pause}
}

// waitForOthers returns the transient error of a message without a witness.
func (t *Transfer) waitForOthers(x *experiment) error {
	t.result.Blocked = x.blockage(min(t.outageAge(x)/2, maxPause))
	t.result.Blocked.Exhausted = x.exhausted
	if x.refusal.Settings == "" {
		return x.refusal.Err
	}
	return fmt.Errorf("%w; the queue waits; check %s", x.refusal.Err, x.refusal.Settings)
}

// retryAfter returns the error of a message that is to be tried again although the receiver works.
func (t *Transfer) retryAfter(x *experiment, pause time.Duration) error {
	t.result.Blocked = x.blockage(pause)
	if x.refusal.busy() && !t.needsNoPause(x.refusal) || pause > 0 && !t.MayProbe {
		return x.refusal.Err
	}
	return errNextAttempt(x.refusal)
}

// errNextAttempt has the text of a refusal, but not its request for a pause.
func errNextAttempt(e *SuspectError) error { return fmt.Errorf("%w: %s", ErrNextTrial, e.Error()) }
