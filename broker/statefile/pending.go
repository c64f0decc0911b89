package statefile

import (
	"errors"
	"fmt"
	"time"
)

var errPending = errors.New("the change has not reached the slaves")

// Postponed reports whether a change failed only because slaves are slow or missing, or because the
// table is a slave's copy. A change whose save had begun takes effect if that save succeeds.
func Postponed(err error) bool { return errors.Is(err, errPending) || errors.Is(err, ErrReadOnly) }

const (
	// suspensionPoll is how often a caller that waits for a save checks for a suspension.
	suspensionPoll = 20 * time.Millisecond
	// ShortWait is the timeout for callers that can go on without their change, such as heartbeats.
	ShortWait = 500 * time.Millisecond
)

// ChangeUnlessSuspended is Change for a client's request, which must not wait for a missing slave. It
// stops waiting, or does not begin, once TableOptions.Suspended returns an error, which its own error
// then wraps. It also stops once a save of the table has lasted for timeout, unless that is 0. See Postponed.
//
// Without TableOptions.Suspended it is Change.
func (t *Table[R, T]) ChangeUnlessSuspended(timeout time.Duration, edit func(now *View[R]) (map[string]*R, error)) error {
	return t.rows.changeUnlessSuspended(timeout, t.untypedEdit(edit))
}

func (t *rowTable) changeUnlessSuspended(timeout time.Duration, edit editor) error {
	if t.suspended == nil {
		return t.change(edit)
	}
	if err := t.suspended(); err != nil {
		return fmt.Errorf("%w: %w", errPending, err)
	}
	b, err := t.stage(edit)
	if b == nil {
		return err
	}
	done := b.Start()
	poll := time.NewTicker(suspensionPoll)
	defer poll.Stop()
	for {
		if timeout > 0 && t.savingFor(timeout) {
			return errPending
		}
		select {
		case <-done:
			return b.Flush()
		case <-poll.C:
		}
		if err := t.suspended(); err != nil {
			return fmt.Errorf("%w: %w", errPending, err)
		}
	}
}

// Delayed reports whether ChangeUnlessSuspended with ShortWait would be postponed at once.
func (t *Table[R, T]) Delayed() bool { return t.rows.delayed() }

func (t *rowTable) delayed() bool {
	return t.file == nil || t.suspended != nil && (t.suspended() != nil || t.savingFor(ShortWait))
}

// savingFor reports whether a save has been running for at least d.
func (t *rowTable) savingFor(d time.Duration) bool {
	began := t.saveBegan.Load()
	return began != nil && time.Since(*began) >= d
}
