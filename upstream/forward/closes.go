package forward

import (
	"errors"
	"fmt"
	"io"
	"syscall"
	"time"

	"github.com/sluicemq/sluice/upstream/refusal"
)

// A server that refuses a message by closing the connection looks like a broken link. So after a second close, the message
// is sent alone, in trials. A trial counts as a refusal if the connection has first stayed idle for much longer than the close
// then takes. A link that ends its connections by itself does not pass the many trials of an experiment.

const (
	// A slower close than maxReaction is taken for the link's, because its trials would hold up other queues.
	minReaction, maxReaction = 100 * time.Millisecond, 10 * time.Second
	// codeClosed is the SuspectError.Code of a close.
	codeClosed = -1
)

// A ClosedError says that the peer has closed the connection before it responded to a message.
type ClosedError struct {
	Err error
	// Tried means that the server is up, and that the message was sent as Transfer.Trial asks.
	Tried bool
	After time.Duration // from then to the close

	Letter // in case the message is rejected
}

func (e *ClosedError) Error() string { return e.Err.Error() }
func (e *ClosedError) Unwrap() error { return e.Err }

// ClosedByPeer reports whether err is the end of a connection that this host has not asked for.
func ClosedByPeer(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// closes is the part of a search that concerns closed connections.
type closes struct {
	closedTo int64         // the messages before this offset were in flight at a close
	triedTo  int64         // offset after the last message whose trial has ended in a close
	idle     time.Duration // before the next trial; 0 until one has measured the server's reaction
}

// judgeClose returns a *SuspectError if the server closes the connection at the message, and wraps ErrNextTrial if a trial should
// follow at once.
func (t *Transfer) judgeClose(e *ClosedError) error {
	s, again := t.State.searching(), fmt.Errorf("%w: %w", ErrNextTrial, e.Err)
	if !t.Trial {
		repeated := t.afterClose || t.firstOffset() < s.closedTo || t.evidence().history(codeClosed).Precedent(time.Now())
		s.closedTo = t.requestedTo
		t.core.closed.Store(true)
		if !repeated {
			return e.Err
		}
		s.to, s.alone = s.closedTo, true
		return again
	}
	reaction := max(e.After, minReaction)
	s.idle = 3 * reaction
	if e.Tried {
		s.triedTo = t.firstOffset() + 1
	}
	switch {
	case !e.Tried || reaction > maxReaction:
		s.idle = 0
	case t.Idle == 0:
		return again
	case t.Idle >= 2*reaction:
		return &SuspectError{
			Err:      fmt.Errorf("the server closes the connection at this message: %w", e.Err),
			Settings: "the server's quota, access rules and size limit", Code: codeClosed, Definite: true, Letter: e.Letter,
		}
	}
	s.rule = refusal.State{}
	return e.Err
}
