package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// A sendDoubt remembers the attempts that may have stored a request's messages.
type sendDoubt struct {
	attempt  error  // of the last one
	broker   string // to which that went
	timeouts int
	// unrecognizable says that the broker could not recognize one of them in a retry: it went to another broker, or
	// to one that does not deduplicate, or it had other numbers.
	unrecognizable bool
}

// record notes a failed attempt at a broker.
func (d *sendDoubt) record(broker string, s *server, err error) {
	plain := s.storesRetries.Load()
	// A proxy reports its own timeout as a system error.
	if !errors.Is(err, remoting.ErrUnknown) && !reportsUnknown(err) && (!plain || !hasCode(err, protocol.SystemError)) {
		return
	}
	d.unrecognizable = d.unrecognizable || plain || d.attempt != nil && d.broker != broker
	d.attempt, d.broker = err, broker
	if isTimeout(err) {
		d.timeouts++
	}
}

// reportsUnknown reports whether a server has responded that it may have stored the messages.
func reportsUnknown(err error) bool {
	return errcode.ReasonOf(err) == errcode.OutcomeUnknown
}

// mayDuplicate reports whether messages that a broker has now stored may also have been stored by an earlier attempt.
func (d *sendDoubt) mayDuplicate(broker string, deduplicated bool) bool {
	return d.attempt != nil && (d.unrecognizable || d.broker != broker || !deduplicated)
}

// qualify returns the final error of a send. It matches ErrNotSent only if no attempt can have stored anything,
// and ErrUnavailable if one may have.
func (d *sendDoubt) qualify(err error) error {
	switch {
	case d.attempt == nil, errors.Is(err, remoting.ErrUnknown):
		return err
	case !errors.Is(err, ErrNotSent):
		return fmt.Errorf("%w; an attempt may have stored it: %w", err, ErrUnavailable)
	}
	earlier := d.attempt
	if !errors.Is(earlier, ErrUnavailable) {
		earlier = fmt.Errorf("%w: %w", ErrUnavailable, earlier)
	}
	if errors.Is(err, ErrClosed) {
		return fmt.Errorf("%w; an earlier attempt: %w", errProducerClosed, earlier)
	}
	return fmt.Errorf("%s; an earlier attempt: %w", err.Error(), earlier)
}

// isTransient reports whether the same broker may soon accept a request that has failed with err.
func isTransient(err error) bool {
	return retryable(err) && (errors.Is(err, ErrUnavailable) || errors.Is(err, ErrBusy) || reportsUnknown(err))
}

// staysAt reports whether the attempt after the failure err goes to the same queue again, because only that
// broker can tell whether it has the messages. A request that could move to another broker stays until the time
// given, which covers a restart or an election. It does not wait for a hung broker that has no replica.
func (p *Producer) staysAt(ctx context.Context, at *placement, out *outgoing, err error, until time.Time) bool {
	d := &out.doubt
	if d.attempt == nil || d.broker != at.queue.BrokerName || d.unrecognizable || out.slot == nil || !isTransient(err) {
		return false
	}
	switch {
	case !p.canMove(at, out, math.MaxInt64):
		return true
	case time.Now().Before(until) && (!isTimeout(err) || p.c.routes.isReplicated(d.broker)):
		return true
	case !isTimeout(err) || d.timeouts > 1:
		return false
	}
	// Only the response may have been lost.
	ctx, cancel := context.WithTimeout(ctx, min(refreshWait, p.o.Timeout/16))
	defer cancel()
	addr, _ := at.route.Master(d.broker)
	_, err = p.c.ping(ctx, addr)
	return err == nil
}
