package forward

import (
	"errors"
	"fmt"
	"time"
)

var (
	// ErrUnavailable is wrapped by every transient failure: no connection, a timeout, a busy or restarting server.
	ErrUnavailable = errors.New("upstream unavailable")
	// ErrUnanswered is wrapped, beside ErrUnavailable, when a request got no response in time.
	ErrUnanswered = errors.New("no acknowledgement")
	// ErrRestart is wrapped when the upstream is fine, but the caller must start again from the first message
	// that was not accepted, without Batch.Continues. No back-off is needed.
	ErrRestart = errors.New("the batch must be sent again")
	// ErrAfterFailure is the result of messages that do not count because an earlier one is not stored.
	ErrAfterFailure = fmt.Errorf("%w: an earlier message is not stored", ErrRestart)
	// ErrNextTrial asks for the next of a limited number of trials, repeats or probes. They need no pause but Blockage.Pause.
	ErrNextTrial = fmt.Errorf("%w, for another trial", ErrRestart)
	// ErrUnwanted is the result of traces or gap records for which the upstream has no place. They count as filtered.
	ErrUnwanted = fmt.Errorf("%w: the upstream has no place for the topic", ErrRestart)
	// ErrFenced is wrapped when a request fails because its cursor has been opened again.
	ErrFenced = errors.New("fenced")
	// ErrNoCursor means that a receiver keeps no cursors, and so has no idempotent produce requests.
	ErrNoCursor = errors.New("the receiver is not a Sluice broker")
)

// A RejectedError says that the upstream rejects a message permanently.
type RejectedError struct {
	Reason string
	// NotBefore, if set, is the due time of a delayed message that the upstream cannot hold. It accepts
	// the message from then on.
	NotBefore time.Time

	Letter
}

// A Letter says how a rejected message is to be kept. The zero value is the whole message, for an operator.
type Letter struct {
	// Content, if not nil, is kept in place of its body.
	Content *Content
	// Final means that the server has stored the request except for records that it calls bad. The letter is a leftover.
	Final bool
	// Conflict means that a replay of the leftover may undo later writes. It is not stored; the reason tells the operator.
	Conflict bool
	// Discardable means that a gap record will do if leftovers have used their space, as the producer would have dropped it.
	Discardable bool
	// Retry means that the producer would have repeated the request, so that the letter is tried again without an operator.
	Retry bool
	// Bad, if not nil, is a leftover of the same message, which must not be tried again.
	Bad *RejectedError
}

func (e *RejectedError) Error() string { return "upstream rejects the message: " + e.Reason }

// Rejection returns the permanent rejection in err, or nil.
func Rejection(err error) *RejectedError {
	rejected, _ := errors.AsType[*RejectedError](err)
	return rejected
}

// A SuspectError is a refusal whose cause may be the message, or something that all messages meet.
type SuspectError struct {
	Err      error
	Settings string // what to check if all messages fail
	// Code is the protocol's number for the response. What is learned about one code says nothing about another.
	Code int
	// Definite means that the server finds fault with the request, and not with itself.
	Definite bool
	// Exact means that the protocol defines the response as being about this message. It needs no experiment if the same
	// settings have delivered a message of its topic.
	Exact bool
	// Ordered means that the receiver has a time window, and may refuse a message that a later one has overtaken.
	Ordered bool
	// MayBeLogin means that the server gives the same response to a wrong login.
	MayBeLogin bool
	// PauseStated means that Err is a *BusyError whose pause the server has named.
	PauseStated bool

	Letter // in case it is rejected
}

func (e *SuspectError) Error() string { return e.Err.Error() }
func (e *SuspectError) Unwrap() error { return e.Err }

func (e *SuspectError) rejection() *RejectedError {
	return &RejectedError{Reason: e.Error(), Letter: e.Letter}
}

func isRefusal(err error) bool {
	return Rejection(err) != nil || errors.As(err, new(*SuspectError))
}

// isLeftover reports whether err is a rejection that a repeat must not replace, because a part of the request is stored.
func isLeftover(err error) bool {
	rejected := Rejection(err)
	return rejected != nil && rejected.Final
}

// A BusyError is a transient rejection that says when to try again. It slows the sender, and is no failure of the link.
type BusyError struct {
	After time.Duration
	Err   error
	Fault bool // the cause is the server's own trouble, such as a full disk, and no quota
}

// BusyPause is the wait after a server says that it is busy without naming a time.
const BusyPause = time.Second

func (e *BusyError) Error() string { return e.Err.Error() }
func (e *BusyError) Unwrap() error { return e.Err }

// RetryAfter returns the pause that the server has asked for, or 0.
func RetryAfter(err error) time.Duration {
	if busy, ok := errors.AsType[*BusyError](err); ok {
		return busy.After
	}
	return 0
}

// A StaleError is a failure that a new cursor or a fresh route may cure. It gets one immediate retry.
type StaleError struct{ Err error }

func (e *StaleError) Error() string { return e.Err.Error() }
func (e *StaleError) Unwrap() error { return e.Err }
