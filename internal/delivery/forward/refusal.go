package forward

import (
	"cmp"
	"errors"
	"maps"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// This file decides what becomes of a message that has failed. A driver only classifies the response:
//
//	error          the message is rejected
//	RejectedError  at once
//	SuspectError   if it keeps failing while others get through (experiment.go)
//	ClosedError    in the same way, once trials have ruled out the link (trial.go)
//	any other      never, because it is an outage
//
// A refused request of several messages is halved until one remains.

// A SuspectError is a refusal whose cause may be the message, or something that all messages meet.
type SuspectError struct {
	Err      error
	Settings string // what to check if all messages fail
	// Code is the protocol's number for the response. What is learned about one code says nothing about another.
	Code int
	// Definite means that the server finds fault with the request, and not with itself, so a long wait is not worthwhile.
	Definite bool
	// Exact means that the protocol defines the response as being about this message. It needs no experiment if the same
	// settings have delivered a message of its topic.
	Exact bool
	// Ordered means that the receiver may refuse a message that a later one has overtaken, so that a probe is the last resort.
	Ordered bool
	// PauseStated means that Err is a *BusyError whose pause the server has named.
	PauseStated bool
}

func (e *SuspectError) Error() string { return e.Err.Error() }
func (e *SuspectError) Unwrap() error { return e.Err }

func (e *SuspectError) busy() bool { return RetryAfter(e.Err) > 0 }

func (e *SuspectError) rejection() *RejectedError { return &RejectedError{Reason: e.Error()} }

func isRefusal(err error) bool {
	return Rejection(err) != nil || errors.As(err, new(*SuspectError))
}

// A search is what a source knows about its refused messages. The source's State guards it.
type search struct {
	to       int64 // a message before this offset is refused
	closedTo int64 // the messages before it were in flight when the peer closed the connection
	storedTo int64 // offset after the last message that was stored ahead of an earlier one
	nearGood int64 // like storedTo, without the messages that may have gone ahead as another series
	cover    cover
	delayed  delayed
	failed   map[int64]failure // by offset
	codes    map[int]attempt   // the first that has met each SuspectError.Code
	itemized bool              // the receiver has given the messages or records of one request different outcomes
	run
}

// A failure counts the refusals of a message with one code.
type failure struct {
	code, count int
	first       attempt
	at          time.Time // of the last one
	tried       bool      // it is no candidate for a probe
}

// maxFailed bounds the messages whose refusals a source counts.
const maxFailed = 4096

// A cover says that a message has got through while those before an offset were waiting.
type cover struct {
	to int64
	by attempt
	at time.Time
}

func (c cover) includes(offset int64) bool { return offset < c.to && time.Since(c.at) < evidenceAge }

// A run is the refusals since the source's last accepted message.
type run struct {
	alone      bool // the next request has one message
	trials     trials
	experiment *experiment // with the first message, or nil
	probedTo   int64       // offset after the furthest probe

	since      time.Time // of the first rejection
	rejected   int
	blamed     bool   // an experiment has led to the last of them
	allBefore  uint64 // Stats.Rejected at the first of them
	rejectedTo int64  // offset after the last of them
	stuck      stuck
}

// A stuck message has been rejected twice, because the caller has no space for it.
type stuck struct {
	rejection error
	offset    int64
	at        time.Time
	replays   uint64 // Core.replays at that time
}

// stuckRate bounds the bytes per second that the uploads of a stuck message take in the long run.
const stuckRate = 100

// repeatRejection returns the last rejection of m if it is too early to upload that again. A delivered dead letter
// shows that the receiver has changed.
func (t *Transfer) repeatRejection(m *message.Message) error {
	s := t.State.search
	if s == nil || s.stuck.offset != m.QueueOffset || s.stuck.replays != t.core.replays.Load() ||
		time.Since(s.stuck.at) >= min(s.stuck.at.Sub(s.since)/4, evidenceAge+time.Duration(len(m.Body)/stuckRate)*time.Second) {
		return nil
	}
	return s.stuck.rejection
}

func (s *State) searching() *search {
	if s.search == nil {
		s.search = &search{failed: map[int64]failure{}, codes: map[int]attempt{}}
	}
	return s.search
}

// endRun follows an accepted message.
func (s *State) endRun() {
	if r := s.search; r != nil && s.Acked < max(r.to, r.closedTo, r.storedTo, r.delayed.to) {
		r.run, r.cover.to = run{}, min(r.cover.to, r.storedTo)
	} else {
		s.search = nil
	}
}

// noteCode records the attempt in which the source has first met a code.
func (t *Transfer) noteCode(code int) {
	s := t.State.searching()
	s.codes[code] = cmp.Or(s.codes[code], t.attempt)
}

// countFailure adds a refusal of the message at an offset, and returns its refusals so far.
func (t *Transfer) countFailure(offset int64, code int) failure {
	s := t.State.searching()
	f, known := s.failed[offset]
	if !known || f.code != code {
		f = failure{code: code, first: t.attempt}
	}
	if !known && len(s.failed) >= maxFailed {
		first := t.slots[t.result.Accepted].Offset
		maps.DeleteFunc(s.failed, func(at int64, _ failure) bool { return at < first || at >= first+maxFailed/2 })
	}
	f.count, f.at, f.tried = f.count+1, time.Now(), true
	s.failed[offset] = f
	return f
}

// limit returns how many of ms the next request may have.
func (s *search) limit(ms []message.Message) int {
	switch first := ms[0].QueueOffset; {
	case s == nil, !s.alone && first >= s.to:
		return len(ms)
	case s.alone:
		return 1
	default:
		return max(countBelow(ms, (first+s.to)/2), 1)
	}
}

// judge applies the rule to the error of the first message that is not accepted. The State must be locked.
func (t *Transfer) judge(err error) error {
	if refusal, ok := errors.AsType[*SuspectError](err); ok && refusal.PauseStated {
		t.result.RetryAfter = RetryAfter(err)
	}
	if t.Probe {
		return t.judgeProbe(err)
	}
	if closed, ok := errors.AsType[*ClosedError](err); ok {
		err = t.judgeClose(closed)
	} else if s := t.State.search; s != nil && !errors.As(err, new(*StaleError)) { // the last close may have been an outage
		t.core.series.CompareAndSwap(s.trials.series, nil)
		s.trials = trials{offset: s.trials.offset, extra: s.trials.extra}
	}
	if refusal, ok := errors.AsType[*SuspectError](err); ok {
		return t.judgeSuspect(refusal)
	}
	if rejected := Rejection(err); rejected != nil && rejected.NotBefore.IsZero() {
		return t.reject(err, false)
	}
	if !errors.Is(err, ErrRestart) {
		t.core.refusingSince.Store(nil)
	}
	return err
}

// reject adds the first message that is not accepted to the run of rejections, and returns err.
func (t *Transfer) reject(err error, blamed bool) error {
	s, at := t.State.searching(), t.slots[t.result.Accepted].Offset
	// Bad messages often come in runs, of which each then crosses the link once.
	s.since, s.alone = cmp.Or(s.since, time.Now()), !t.caps.Pipelined && !s.itemized || t.Trial
	if at < s.rejectedTo && !errors.Is(err, s.stuck.rejection) { // the receiver may change until the caller has space
		s.stuck = stuck{err, at, time.Now(), t.core.replays.Load()}
		t.State.forgetRejections()
		s.alone = s.alone || t.caps.Probes
	}
	if s.rejected == 0 {
		s.allBefore = t.core.rejected.Load()
	}
	delete(s.failed, at)
	s.delayed = delayed{}
	s.rejected, s.rejectedTo, s.blamed = s.rejected+1, at+1, blamed || s.blamed && t.slots[t.result.Accepted].Remembered
	s.to, s.closedTo, s.trials, s.experiment, t.State.retrying = 0, 0, trials{}, nil, false
	t.result.Remembered = t.MaySetAside && t.caps.Probes && !s.alone
	t.result.Probe = t.seeksEndOfRun()
	return err
}
