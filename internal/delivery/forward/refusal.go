package forward

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// This file has the rule for a refused message. A driver only classifies the response:
//
//	error                  the message is rejected
//	RejectedError          at once
//	SuspectError           if the same settings have delivered a message of its topic
//	SuspectError, Shared   if they have done so since its first refusal
//	ClosedError            as for a SuspectError, once trials have ruled out the link (trial.go)
//
// A refused request of several messages is halved until one remains. A probe looks past a message that must wait,
// and past a long run of rejections (probe.go).

// A SuspectError is a refusal whose cause may be the message, or a setting that all messages meet.
type SuspectError struct {
	Err      error
	Settings string // what to check if all messages fail
	// Shared means that the cause may be the credentials, which the server can revoke at any time.
	Shared bool
	// Code is the protocol's number for the response. What is learned about one code says nothing about another.
	Code int
	// Definite means that the server finds fault with the request, and not with itself, so few repeats are worthwhile.
	Definite bool
	// Exact means that the protocol defines the response as being about this message. It needs no experiment if the same
	// settings have delivered a message of its topic.
	Exact bool
	// PauseStated means that Err is a *BusyError whose pause the server has named.
	PauseStated bool
}

func (e *SuspectError) Error() string { return e.Err.Error() }
func (e *SuspectError) Unwrap() error { return e.Err }

func isRefusal(err error) bool {
	return Rejection(err) != nil || errors.As(err, new(*SuspectError))
}

// evidenceAge is how long an observation of the receiver is relied on.
const evidenceAge = time.Minute

// A search is what a source knows about its refused messages. The source's State guards it.
type search struct {
	to       int64 // a message before this offset is refused
	closedTo int64 // the messages before it were in flight when the peer closed the connection
	storedTo int64 // offset after the last message that was stored ahead of an earlier one
	run
}

// A run is the refusals since the source's last accepted message.
type run struct {
	since      time.Time
	rejected   int
	allBefore  uint64 // Stats.Rejected at the first of them
	rejectedTo int64  // offset after the last rejected message
	alone      bool   // the next request has one message
	trials     trials
	stuck      stuck

	waiting  error // why the first message is neither sent nor rejected
	probedTo int64 // offset after the last probe
	probedAt time.Time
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
	s.search = cmp.Or(s.search, new(search))
	return s.search
}

// endRun follows an accepted message.
func (s *State) endRun() {
	if r := s.search; r != nil && s.Acked < max(r.to, r.closedTo, r.storedTo) {
		r.run = run{}
	} else {
		s.search = nil
	}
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

// A proof names settings that have delivered a message of a local topic.
type proof struct {
	topic    string
	settings int64 // see Note.Proven
}

// UseSettings names the settings that can make the receiver refuse all messages. A driver that returns a SuspectError
// or a ClosedError must call it before the first batch.
func (c *Core) UseSettings(settings ...string) { c.settings = fmt.Sprintf("%q", settings) }

// proof has only 16 bits of the checksum, so that a saved note cannot confirm a guessed password.
func (t *Transfer) proof() proof {
	return proof{t.Source.Topic, 1 + int64(crc32.ChecksumIEEE([]byte(t.core.settings+t.Topic+t.Transform))>>16)}
}

// prove records that the receiver has stored a message of a batch that began at a time, which is zero if unknown.
func (t *Transfer) prove(began time.Time) {
	if t.core.settings != "" {
		p := t.proof()
		t.State.Proven = p.settings
		t.core.ledger.proofs.Store(p, began)
	}
}

// witness notes, before a batch is sent, whether other messages have been stored since its first one was refused.
func (t *Transfer) witness() {
	st := t.State
	// Notes of earlier releases have no proof. Nor have those handed over from RocketMQ, which say nothing of these settings.
	if st.Proven == 0 && st.Acked > st.First && st.Target.BrokerName == "" {
		t.prove(time.Time{})
	}
	if s := st.search; s != nil && !s.since.IsZero() {
		stored, _ := t.core.ledger.proofs.Load(t.proof())
		at, _ := stored.(time.Time)
		t.witnessed = s.storedTo > t.slots[0].Offset || at.After(s.since) && time.Since(at) < evidenceAge
	}
}

// blame returns a rejection in place of a SuspectError whose message is at fault, and otherwise err.
func (t *Transfer) blame(err error) error {
	suspect, ok := errors.AsType[*SuspectError](err)
	if !ok {
		return err
	}
	_, proven := t.core.ledger.proofs.Load(t.proof())
	proven = proven || t.State.Proven == t.proof().settings
	if proven && !suspect.Shared || t.witnessed && t.result.Accepted == 0 || !t.Source.Spooled() { // a dead letter stays one
		return &RejectedError{Reason: suspect.Error()}
	}
	return err
}

// judge applies the rule to the error of the first message that is not accepted. The State must be locked.
func (t *Transfer) judge(err error) error {
	if t.Probe {
		return t.judgeProbe(err)
	}
	if closed, ok := errors.AsType[*ClosedError](err); ok {
		err = t.judgeClose(closed)
	} else if s := t.State.search; s != nil && !errors.As(err, new(*StaleError)) { // the last close may have been an outage
		s.trials = trials{offset: s.trials.offset, extra: s.trials.extra}
	}
	err = t.blame(err)
	if rejected := Rejection(err); !isRefusal(err) || rejected != nil && !rejected.NotBefore.IsZero() {
		return err
	}
	s, mayProbe := t.State.searching(), t.MayProbe && t.caps.Probes
	// Bad messages often come in runs, of which each then crosses the link once.
	s.since, s.alone = cmp.Or(s.since, time.Now()), !t.caps.Pipelined || t.Trial
	suspect, waits := errors.AsType[*SuspectError](err)
	if !waits {
		at := t.slots[t.result.Accepted].Offset
		if at < s.rejectedTo && !errors.Is(err, s.stuck.rejection) { // the receiver may change until the caller has space
			s.stuck = stuck{err, at, time.Now(), t.core.replays.Load()}
			t.State.forgetRejections()
			s.alone = s.alone || t.caps.Probes
		}
		if s.rejected == 0 {
			s.allBefore = t.core.rejected.Load()
		}
		s.rejected, s.rejectedTo = s.rejected+1, at+1
		s.to, s.closedTo, s.trials, s.waiting, t.State.retrying = 0, 0, trials{}, nil, false
		long := time.Since(s.since) >= runPatience || t.core.rejected.Load()-s.allBefore >= maxRunLetters
		t.result.Probe = mayProbe && s.rejected >= shortRun && long && t.caps.Series == nil
		t.result.Remembered = mayProbe && !s.alone
		return err
	}
	s.waiting = fmt.Errorf("%w; the queue waits; check %s", suspect.Err, suspect.Settings)
	if mayProbe {
		t.result.Probe = true
		return fmt.Errorf("%w: %w", ErrRestart, s.waiting)
	}
	return s.waiting
}
