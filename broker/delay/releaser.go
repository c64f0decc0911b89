package delay

import (
	"context"
	"errors"
	"time"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// A releaser stores messages whose time has come.
type releaser struct {
	o    *Options
	most int // messages that are stored together
}

func newReleaser(o *Options) releaser { return releaser{o, batchMessages} }

// all stores messages, most at the most: all of them, or none when done is false. Where one of
// them can never be stored, fewer are to be tried next, until that one is alone. It is dropped
// with a line in the log then: it would hold up all behind it for ever. replace says that their
// files have to go. marksOf may be nil.
func (r *releaser) all(ctx context.Context, messages []message.Message, marksOf marker, replace bool) (done bool, err error) {
	if len(messages) == 0 {
		return true, nil
	}
	// A stop in the middle would leave them stored and not known to be.
	err = r.store(context.WithoutCancel(ctx), messages, marksOf, replace)
	switch {
	case err == nil:
		r.most = min(2*r.most, batchMessages)
		return true, nil
	case !hopeless(err):
		return false, err
	case len(messages) == 1:
		m := &messages[0]
		r.o.Logger.Error("cannot store a delayed message; dropping it", "topic", m.Topic, "bytes", len(m.Body), "err", err)
		return true, nil
	}
	r.most = len(messages) / 2
	return false, nil
}

// store stores messages with their marks, or without them if the marks are the obstacle.
func (r *releaser) store(ctx context.Context, messages []message.Message, marksOf marker, replace bool) error {
	if r.o.Marks != nil && marksOf != nil {
		err := r.o.Marks.Store(ctx, messages, marksOf, replace)
		// A store's first mark needs a new file, and a full disk gets space only after this release.
		diskFull := errors.Is(err, landing.ErrNotSaved) && segment.NoSpace(err)
		tooLarge := len(messages) == 1 && hopeless(err)
		if !diskFull && !tooLarge {
			return err
		}
	}
	if replace {
		return r.o.Replace(ctx, messages)
	}
	return r.o.Release(ctx, messages)
}

// hopeless tells whether an error will come again, however often the same is tried.
func hopeless(err error) bool {
	if coded := (*protocol.Error)(nil); errors.As(err, &coded) {
		return coded.Code == protocol.MessageIllegal || coded.Code == protocol.InvalidParameter
	}
	return errors.Is(err, spool.ErrTooLarge) || errors.Is(err, spool.ErrBadTopic) ||
		errors.Is(err, message.ErrPropertiesTooLong) || errors.Is(err, message.ErrTopicTooLong)
}

// A backoff is how long to wait after failures in a row.
type backoff struct {
	o        *Options
	failures int
}

// after returns the pause that follows a try, none when it succeeded. The first failure
// of a row is logged, unless the spool is stopping: the next start or the next master delivers then.
func (b *backoff) after(err error, what string, args ...any) time.Duration {
	if err == nil {
		b.failures = 0
		return 0
	}
	if b.failures == 0 && !errors.Is(err, spool.ErrClosed) {
		b.o.Logger.Error(what, append(args, "err", err)...)
	}
	b.failures++
	return wake.Backoff{Min: 100 * time.Millisecond, Max: time.Second}.Delay(b.failures - 1)
}
