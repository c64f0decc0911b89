package forward

import (
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/refusal"
)

// This file carries out what becomes of a message that has failed. A driver only classifies the response:
//
//	error          the message is rejected
//	RejectedError  at once
//	SuspectError   if package refusal says so
//	ClosedError    in the same way, if the link is not the cause (closes.go)
//	any other      never, because it is an outage
//
// A refused request of several messages is halved until one remains.

// A search is what a source knows about its refused messages. The source's State guards it.
type search struct {
	rule     refusal.State
	refused  *SuspectError  // the last response to the first message
	failedIn attempt        // the newest that had started by then
	next     refusal.Action // if it is a probe or a bundle, it is due

	to       int64 // a message before this offset is refused
	alone    bool  // the next request has one message
	itemized bool  // the receiver has given the messages or records of one request different outcomes
	closes

	rejectedTo int64 // offset after the last rejected message
	stuck      stuck
}

func (s *State) searching() *search {
	if s.search == nil {
		s.search = new(search)
	}
	return s.search
}

// narrows reports whether the request that begins at an offset is kept small to find a refused message. s may be nil.
func (s *search) narrows(offset int64) bool { return s != nil && (s.alone || offset < s.to) }

// limit returns how many of ms the next request may have.
func (s *search) limit(ms []message.Message) int {
	switch first := ms[0].QueueOffset; {
	case !s.narrows(first):
		return len(ms)
	case s.alone:
		return 1
	default:
		return max(countBelow(ms, (first+s.to)/2), 1)
	}
}

// noteDelivered ends the experiment, after the messages from one offset to another were accepted.
func (t *Transfer) noteDelivered(from, last int64) {
	s := t.State.search
	if s == nil {
		return
	}
	rule, recovered := s.rule.Delivered(from, last)
	if recovered {
		t.evidence().record(s.refused.Code, func(h *refusal.History) { h.RecoveredAt = time.Now() })
		s.to = 0
	}
	if from < s.triedTo && s.triedTo <= last+1 { // most messages get past random closes before an experiment begins
		t.evidence().record(codeClosed, func(h *refusal.History) { h.RecoveredAt = time.Now() })
	}
	s.rule, s.next, s.alone, s.rejectedTo = rule, refusal.Action{}, false, 0
	if t.State.Acked >= max(s.to, s.closedTo, rule.Horizon()) {
		t.State.search = nil
	}
}

// judge applies the rule to the error of the first message that is not accepted. The State must be locked.
func (t *Transfer) judge(err error) error {
	if e, ok := errors.AsType[*SuspectError](err); ok && e.PauseStated {
		t.result.RetryAfter = RetryAfter(err)
	}
	if t.Probe {
		return t.judgeProbe(err)
	}
	if closed, ok := errors.AsType[*ClosedError](err); ok {
		err = t.judgeClose(closed)
	}
	if e, ok := errors.AsType[*SuspectError](err); ok {
		return t.judgeSuspect(e)
	}
	if rejected := Rejection(err); rejected != nil && rejected.NotBefore.IsZero() {
		return t.reject(rejected)
	}
	if !errors.Is(err, ErrRestart) {
		t.core.refusingSince.Store(nil)
	}
	return err
}

// firstOffset returns that of the first message that is not accepted.
func (t *Transfer) firstOffset() int64 { return t.slots[t.result.Accepted].Offset }

func (t *Transfer) judgeSuspect(e *SuspectError) error {
	s, at := t.State.searching(), t.firstOffset()
	lackedSpace := at+1 == s.rejectedTo
	switch {
	case t.several && (at < s.to || t.Once):
		return t.halve(e)
	case !t.several && (t.certain(e) || lackedSpace):
		return t.reject(t.rejectionOf(e))
	}
	t.core.refusingSince.CompareAndSwap(nil, new(time.Now()))
	facts := t.facts(e.Code)
	s.refused, s.failedIn = e, attempt(t.core.ledger.attempts.Load())
	r := refusal.Refusal{Offset: at, To: at + 1, Code: e.Code, Pause: RetryAfter(e.Err), InOrder: e.Ordered}
	if t.several {
		r.To = t.requestedTo
	}
	s.rule, s.next = s.rule.Refused(r, facts)
	return t.follow()
}

func (t *Transfer) facts(code int) refusal.Facts {
	e := t.evidence()
	f := refusal.Facts{
		Now: time.Now(), History: e.history(code), OthersPassed: e.lastDelivery() > t.State.search.failedIn,
		FailedProbes: int(t.core.failedProbes.Load()), Replay: t.hasDeadLetters(),
		CanProbe: t.caps.Probes || t.caps.DryRuns, CanBundle: t.MaySetAside && t.caps.Probes && !t.State.search.itemized,
	}
	if since := t.core.refusingSince.Load(); since != nil {
		f.FailingFor = f.Now.Sub(*since)
	}
	return f
}

// follow completes the result with the rule's next action, and returns its error.
func (t *Transfer) follow() error {
	s := t.State.search
	a, e := s.next, s.refused
	switch a.Step {
	case refusal.Wait:
		return e.Err
	case refusal.Halve:
		return t.halve(e)
	case refusal.SetAside:
		t.evidence().record(e.Code, func(h *refusal.History) { h.BlamedAt = time.Now() })
		return t.reject(t.rejectionOf(e))
	case refusal.Bundle:
		t.result.Probe = true
		return errNextAttempt(e)
	case refusal.Probe:
		t.result.Probe, t.result.Lookahead = true, &Lookahead{From: a.Target.From, Tried: t.State.knownOffsets()}
	}
	s.alone = true
	since, _ := s.rule.Since(t.firstOffset())
	t.result.Blocked = &Blockage{
		Offset: t.firstOffset(), Since: since, Reason: e.Error(), OthersPass: a.Working, Exhausted: a.Exhausted, Pause: a.Pause,
		MayBeLogin: e.MayBeLogin,
	}
	pauses := a.Pause > 0 || e.PauseStated
	switch {
	case a.Step == refusal.Repeat && !a.Working && e.Settings != "":
		return fmt.Errorf("%w; the queue waits; check %s", e.Err, e.Settings)
	case a.Step == refusal.Repeat && !a.Working, pauses && !t.MayProbe:
		return e.Err
	}
	return errNextAttempt(e)
}

// halve follows a request for a pause that concerns several messages. Other refusals are halved within their batch.
func (t *Transfer) halve(e *SuspectError) error {
	t.State.search.to = t.requestedTo
	if e.PauseStated || !t.evidence().history(e.Code).Precedent(time.Now()) {
		return e.Err
	}
	return errNextAttempt(e)
}

// errNextAttempt has the text of a refusal, but not its request for a pause.
func errNextAttempt(e *SuspectError) error { return fmt.Errorf("%w: %s", ErrNextTrial, e.Error()) }

// rejectionOf returns the rejection of the first message that is not accepted.
func (t *Transfer) rejectionOf(e *SuspectError) *RejectedError {
	rejection := e.rejection()
	if e.Ordered && t.slots[t.result.Accepted].overtaken {
		rejection.Reason += "; a later message was sent ahead of it to test the server"
	}
	return rejection
}

// judgeFollower returns the error of a refused message behind the first, at a receiver that responds to each by itself.
// It is a rejection if nothing remains to be found out.
func (t *Transfer) judgeFollower(slot *Slot) error {
	e, ok := errors.AsType[*SuspectError](slot.Err)
	if ok && (t.certain(e) || t.convicts(slot.Offset, e.Code)) {
		return e.rejection()
	}
	return slot.Err
}

func (t *Transfer) convicts(offset int64, code int) bool {
	s := t.State.search
	return s != nil && s.itemized && !t.KeepKeyOrder && s.rule.Convicts(offset, code, time.Now(), t.evidence().history(code))
}

// sharedRepeat returns how many slots the last attempt of the first may include. A receiver that responds to each message by
// itself gets all that were overtaken, so that they do not take their round trips one after the other.
func (t *Transfer) sharedRepeat(slots []Slot) int {
	s, n := t.State.search, 1
	for s != nil && s.refused != nil && n < len(slots) && t.convicts(slots[n].Offset, s.refused.Code) {
		n++
	}
	return n
}

// reject returns the rejection of the first message that is not accepted.
func (t *Transfer) reject(rejection *RejectedError) error {
	s, at := t.State.searching(), t.firstOffset()
	// Bad messages often come in runs, of which each then crosses the link once.
	mayBeRun := !t.caps.Pipelined && !s.itemized && !rejection.Final
	s.alone = t.Trial || mayBeRun || (rejection.Final && s.narrows(at))
	if at < s.rejectedTo && rejection != s.stuck.rejection { // the receiver may change until the caller has space
		s.stuck.note(rejection, at, t.core.replays.Load())
		t.State.forgetRejections()
		s.alone = s.alone || t.caps.Probes
	}
	s.rejectedTo, s.to, s.closedTo, s.next, t.State.retrying = at+1, 0, 0, refusal.Action{}, false
	t.result.Remembered = t.caps.Probes && !s.alone
	return rejection
}

// A stuck message has been rejected twice, because the caller has no space for it.
type stuck struct {
	rejection *RejectedError
	offset    int64
	since, at time.Time
	replays   uint64 // Core.replays at that time
}

func (s *stuck) note(rejection *RejectedError, offset int64, replays uint64) {
	if s.rejection == nil || s.offset != offset {
		s.since = time.Now()
	}
	s.rejection, s.offset, s.at, s.replays = rejection, offset, time.Now(), replays
}

// repeatRejection returns the last rejection of m if it is too early to upload that again. A delivered dead letter
// shows that the receiver has changed.
func (t *Transfer) repeatRejection(m *message.Message) *RejectedError {
	const bytesPerSecond = 100 // that the uploads take in the long run
	s := t.State.search
	if s == nil || s.stuck.offset != m.QueueOffset || s.stuck.replays != t.core.replays.Load() {
		return nil
	}
	longest := time.Minute + time.Duration(len(m.Body)/bytesPerSecond)*time.Second
	if time.Since(s.stuck.at) >= min(s.stuck.at.Sub(s.stuck.since)/2, longest) {
		return nil
	}
	return s.stuck.rejection
}
