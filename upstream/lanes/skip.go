package lanes

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/upstream/forward"
)

// ErrNotBlocked is wrapped when a SkipOrder selects no message that blocks a queue.
var ErrNotBlocked = errors.New("nothing was skipped")

// A SkipOrder selects one message that blocks a queue. Only Upstream is required.
type SkipOrder struct {
	Upstream string `json:"upstream"`
	Topic    string `json:"topic,omitempty"`
	Queue    *int32 `json:"queue,omitempty"`
	Offset   *int64 `json:"offset,omitempty"`
	// Generation belongs to Offset, because the offsets of a deleted topic start again; see spool.Cursor.Life.
	Generation int64 `json:"generation,omitempty"`
}

func (o SkipOrder) selects(b *blocker) bool {
	q := b.forwarder.queue
	return (o.Topic == "" || o.Topic == q.Topic()) &&
		(o.Queue == nil || *o.Queue == q.ID()) &&
		(o.Offset == nil || *o.Offset == b.offset && o.Generation == b.cursor.Life())
}

// Skipped describes a message that Skip has made a dead letter.
type Skipped struct {
	Upstream string `json:"upstream"`
	WaitingMessage
	MayBeStored bool `json:"may_be_stored"` // at the upstream, so that a replay may duplicate it
	BlocksKey   bool `json:"blocks_key"`    // later messages with its ordering key are held
}

// Skip makes the message that blocks a queue a dead letter, which is durable on return, and retries the upstream.
// It fails unless the order selects exactly one message whose last attempt has failed.
func (s *Set) Skip(ctx context.Context, o SkipOrder) (Skipped, error) {
	s.operating.Lock()
	defer s.operating.Unlock()
	b, err := s.selectBlocker(o)
	if err != nil {
		return Skipped{}, err
	}
	defer b.forwarder.unpause()
	err = s.quiesce([]*forwarder{b.forwarder})
	if err != nil {
		return Skipped{}, err
	}
	return b.forwarder.skip(ctx, b)
}

// unpause lets the forwarder go on with all that it knows. A reset would send old values after a stored probe of their key.
func (f *forwarder) unpause() {
	f.lock()
	f.paused, f.notBefore = false, time.Time{}
	f.unlock()
	f.wake()
}

func (s *Set) selectBlocker(o SkipOrder) (*blocker, error) {
	_, err := s.scheduler(o.Upstream)
	if err != nil {
		return nil, err
	}
	all := blockersOf(o.Upstream, s.activeLanes())
	chosen := slices.DeleteFunc(slices.Clone(all), func(b *blocker) bool { return !o.selects(b) })
	switch {
	case len(all) == 0:
		return nil, fmt.Errorf("%w: no failed message blocks a queue of %s", ErrNotBlocked, o.Upstream)
	case len(chosen) == 0:
		return nil, fmt.Errorf("%w: no such message blocks a queue of %s; %w", ErrNotBlocked, o.Upstream, summarize(all).Err())
	case len(chosen) > 1:
		return nil, fmt.Errorf("several messages match, so name one with --topic, --queue and --offset; %w", summarize(chosen).Err())
	}
	return chosen[0], nil
}

var errBlockerGone = fmt.Errorf("%w: the message has just been delivered or removed", ErrNotBlocked)

// skip parks a blocker of the paused forwarder. Step by step, and what a power cut after each leaves:
//
//	a possible copy is reported   the message blocks its queue again
//	the letter is durable         Letters.Hold recognizes the message, so it is not sent
//	the cursor is saved           the queue continues after it
func (f *forwarder) skip(ctx context.Context, b *blocker) (Skipped, error) {
	f.lock()
	all, blocks := f.entries, f.current() && b.blocks(&f.position)
	f.unlock()
	if !blocks {
		return Skipped{}, errBlockerGone
	}
	done := Skipped{Upstream: f.lane.upstream, WaitingMessage: b.describe(), MayBeStored: all.abandon(b)}
	done.Command = ""
	reason := "skipped by an operator: "
	if done.MayBeStored {
		reason = "skipped by an operator, and may be upstream already: "
	}

	f.lock()
	defer f.unlock()
	var err error
	done.BlocksKey, err = f.parkBlockerLocked(ctx, b, reason+b.reason)
	if err != nil {
		return Skipped{}, fmt.Errorf("cannot skip the message at %s: %w", done.Location(), err)
	}
	f.lane.count(all[0].scheduler, Counts{Parked: 1}, 1)
	f.advance(b.track, b.offset+1)
	if b.track == liveTrack {
		f.ahead++
	}
	f.blockers[b.track], f.fault, f.restarts = nil, nil, 0
	f.probes[b.track], f.lookahead[b.track] = false, nil
	f.interrupted.Store(true)
	f.publishLocked()
	all.forgetFailures(b)
	for i := range all {
		all[i].scheduler.retryAfterSkip(b)
	}
	f.log().Warn("an operator has made a message a dead letter", "offset", b.offset, "reason", b.reason)
	return done, nil
}

// abandon tells the ledgers that the message will not be sent on its track again, and reports whether an upstream may
// have stored it. It may block, so it is called without the forwarder's lock.
func (all entries) abandon(b *blocker) (mayBeStored bool) {
	f := b.forwarder
	for i := range all {
		e := &all[i]
		source := e.scheduler.source(f.lane.upstream, f.queue.Topic(), f.queue.ID(), b.track)
		if e.scheduler.sender.Load().UseLedger == nil { // nothing shows that it has not
			mayBeStored = true
			continue
		}
		mayBeStored = e.scheduler.deliveries.Abandon(source, b.offset) || mayBeStored
	}
	return mayBeStored
}

func (f *forwarder) parkBlockerLocked(ctx context.Context, b *blocker, reason string) (blocksKey bool, err error) {
	m, err := f.readOne(b.offset)
	if err != nil {
		return false, err
	}
	if m == nil || !f.current() {
		return false, errBlockerGone
	}
	set := f.lane.set
	key := blockingKey(set.o.Streams.Policy(f.queue.Topic()), m)
	return key != nil, set.o.Letters.Park(ctx, f.lane.upstream, m, key, &forward.RejectedError{Reason: reason})
}

// retryAfterSkip ends all back-offs, and a pause that the server has asked for in its response to the message.
func (s *scheduler) retryAfterSkip(b *blocker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if b.paused {
		s.quietUntil, s.throttleUntil, s.pace = time.Time{}, time.Time{}, pace{}
	}
	s.retryEverythingLocked()
}

func (s *Set) serveSkip(r *http.Request) (any, error) {
	var o SkipOrder
	err := control.Read(r, &o)
	if err != nil {
		return nil, err
	}
	done, err := s.Skip(r.Context(), o)
	switch {
	case errors.Is(err, ErrUnknown):
		return nil, control.Errorf(http.StatusBadRequest, "%v", err)
	case err != nil:
		return nil, control.Errorf(http.StatusConflict, "%v", err)
	}
	return done, nil
}
