package forward

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"syscall"
	"time"
)

// A server that refuses a message by closing the connection looks like a broken link. So after a second close,
// the message is sent alone, in trials. The first measures how soon the close follows. In each further one the
// connection must first stay idle for a growing multiple of that time, and then be closed as soon as before. A link that
// cuts a message by its duration fails that test, and so does one that ends each connection at one age.
const (
	closingTrials = 4
	// maxExtraTrials bounds the trials that are added, one for each failed series, against a link that fails at random.
	maxExtraTrials = 2
	// A slower close than maxReaction is taken for the link's, because its trials would hold up other queues.
	minReaction, maxReaction = 100 * time.Millisecond, 10 * time.Second
)

// A ClosedError says that the peer has closed the connection before it responded to a message.
type ClosedError struct {
	Err error
	// Tried means that the server is up, and that the message was sent as Transfer.Trial asks.
	Tried bool
	After time.Duration // from then to the close
}

func (e *ClosedError) Error() string { return e.Err.Error() }
func (e *ClosedError) Unwrap() error { return e.Err }

// codeClosed is the SuspectError.Code of a close.
const codeClosed = -1

func (e *ClosedError) refusal() *SuspectError {
	return &SuspectError{
		Err:      fmt.Errorf("the server closes the connection at this message: %w", e.Err),
		Settings: "the server's quota, access rules and size limit", Code: codeClosed, Definite: true,
	}
}

// ClosedByPeer reports whether err is the end of a connection that this host has not asked for.
func ClosedByPeer(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// trials are the results so far for one message.
type trials struct {
	offset         int64
	size           int // of its body
	closes, extra  int
	reaction, idle time.Duration // idle is that of the next trial
	completed      time.Time
	series         *series // that the next trial counts for, or nil
}

// begin returns the idle time of a message's next trial. The caller may have dropped that of the last one.
// known is Core.closer.
func (r *trials) begin(offset int64, size int, known *trials) time.Duration {
	if r.offset != offset {
		*r = trials{offset: offset}
	}
	if r.size = size; known.explains(size, r.reaction) {
		r.idle, r.series = 0, nil
	}
	return r.idle
}

// recent reports whether trials have just shown a refusal. r may be nil.
func (r *trials) recent() bool { return r != nil && time.Since(r.completed) < evidenceAge }

// explains reports whether that refusal is the likely cause of a close at another message. r may be nil.
func (r *trials) explains(size int, after time.Duration) bool {
	return r.recent() && after <= 2*r.reaction && size >= r.size/2
}

// idleTime returns that of the nth trial after the first.
func (r *trials) idleTime(n int) time.Duration { return 3 * time.Duration(n) * r.reaction }

// judgeClose returns a *SuspectError if the server closes the connection at the message, and wraps ErrRestart if a trial should follow
// at once. At a server that has just been found to refuse in this way, two trials without a wait are enough, except for a
// much smaller message, since the cause may have been a size limit.
func (t *Transfer) judgeClose(e *ClosedError) error {
	s, known := t.State.searching(), t.core.closer.Load()
	r, after := &s.trials, max(e.After, minReaction)
	closes := known.recent()
	again := fmt.Errorf("%w: %w", ErrNextTrial, e.Err)
	if !t.Trial {
		repeated := t.afterClose || t.slots[t.result.Accepted].Offset < s.closedTo
		s.closedTo = t.requestedTo
		t.core.closed.Store(true)
		if !repeated && !closes {
			return e.Err
		}
		s.to, s.alone = s.closedTo, true
		return again
	}
	if !r.completed.IsZero() && e.Tried && after <= maxReaction {
		if closes {
			t.core.closer.Store(&trials{size: known.size, reaction: known.reaction, completed: time.Now()})
		}
		return e.refusal()
	}
	if r.extra > 0 { // further series may recur for days, and each trial costs a connection
		again = fmt.Errorf("%w: %w", ErrRestart, e.Err)
	}
	r.reaction = cmp.Or(r.reaction, after)
	r.closes++
	r.idle = r.idleTime(r.closes)
	switch {
	case !e.Tried || after > min(2*r.reaction, maxReaction) || after < r.reaction/2:
		*r = trials{offset: r.offset, extra: min(r.extra+min(r.closes-1, 1), maxExtraTrials)}
		t.core.series.Store(nil)
		return e.Err
	case known.explains(r.size, after):
		if r.closes == 1 {
			r.idle = 0
			return again
		}
	case r.closes == 1 && r.extra > 0:
		return e.Err
	case r.closes < closingTrials+r.extra && !t.core.shareTrials(r):
		return again
	default:
		t.core.closer.Store(&trials{size: r.size, reaction: r.reaction, completed: time.Now()})
	}
	*r = trials{offset: r.offset, completed: time.Now()}
	return e.refusal()
}
