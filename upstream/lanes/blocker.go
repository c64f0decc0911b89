package lanes

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

const (
	// briefRefusal is how long a message may be refused before the status advises on it.
	briefRefusal = 10 * time.Second
	// maxReason bounds the runes of a server's response that are kept for each queue.
	maxReason = 512
)

// A blocker is the first unsettled message of a track, after an attempt to send it has failed. It is replaced, never
// changed, so snapshots can share it.
type blocker struct {
	forwarder *forwarder
	cursor    *spool.Cursor
	track     int
	offset    int64
	series    string // of a relayed request that the upstream replays; may be empty

	via     *scheduler // of its last attempt
	reason  string
	since   time.Time // of its first failure
	sentAt  time.Time // of its last request
	overdue time.Time // from when the wait is more than a brief fault; zero for an ordinary quota

	refused bool // by the server, as opposed to a timeout or an outage
	paused  bool // the server has asked for a pause
	unpaid  bool // it waits for the budget, and has not been tried; see unpaid.go
	suspect bool // the message may be the cause, which it is not of a failed connect or login
	// exhaustedTo is the queue's end when no other message and no other upstream was left to try, or else 0.
	exhaustedTo int64
}

// trackBlockerLocked records which message, if any, blocks the track of a batch that has been accounted for.
func (f *forwarder) trackBlockerLocked(t *transmission, r forward.Result) {
	if r.Accepted > 0 {
		f.lane.acceptedAfter.Store(int64(time.Since(f.lane.set.opened)))
	}
	front, before := t.from+int64(len(t.fates)), f.blockers[t.track]
	if before != nil && (before.offset != front || before.cursor != f.cursor) {
		f.blockers[t.track] = nil
	}
	if r.Err == nil || t.ctx.Err() != nil {
		return
	}
	continues := forward.Rejection(r.Err) != nil || errors.Is(r.Err, forward.ErrRestart)
	inTrials := r.Blocked == nil && errors.Is(r.Err, forward.ErrNextTrial) && forward.ClosedByPeer(r.Err)
	if !continues || inTrials || f.fault != nil || r.Blocked != nil && r.Blocked.Offset == front {
		f.blockers[t.track] = f.newBlockerLocked(t, r, front)
		f.publishLocked()
	}
}

func (f *forwarder) newBlockerLocked(t *transmission, r forward.Result, offset int64) *blocker {
	before := cmp.Or(f.blockers[t.track], &blocker{since: time.Now()})
	b := &blocker{
		forwarder: f, cursor: f.cursor, track: t.track, offset: offset,
		via: t.entry.scheduler, since: before.since, sentAt: before.sentAt, refused: r.Blocked != nil,
	}
	b.series = before.series
	if before.via != b.via && t.sender.Replays {
		if m, _ := f.readOne(offset); m != nil { // the next attempt reports a read error
			b.series = httpapi.SeriesOf(m.Properties)
		}
	}
	b.paused = forward.RetryAfter(r.Err) > 0 || before.paused && before.via == b.via && errors.Is(r.Err, forward.ErrRestart)
	if !t.looksAhead {
		b.sentAt = later(b.sentAt, t.sentAt)
	}
	reason := r.Err.Error()
	if b.refused {
		reason = r.Blocked.Reason
	}
	b.reason = fmt.Sprintf("%.*s", maxReason, reason)

	stallAfter := t.entry.scheduler.settings.Load().StallAfter
	switch {
	case f.fault != nil, errcode.ReasonOf(r.Err) == errcode.ShortOfSpace: // the lane's state explains it
		return b
	case b.paused && time.Since(b.since) < stallAfter:
		return b
	case !b.refused, !r.Blocked.OthersPass && t.meetsAllMessages(r):
		b.overdue = b.since.Add(stallAfter)
		b.suspect = errors.Is(r.Err, forward.ErrUnanswered) || !t.meetsAllMessages(r)
		if b.series != "" && f.lane.lastAccepted().After(b.since) { // the same login works for other series
			b.suspect = true
		}
		return b
	case r.Blocked.OthersPass: // it needs no operator
		b.overdue, b.suspect = b.since.Add(stallAfter), true
		return b
	}
	b.overdue, b.suspect = b.since.Add(briefRefusal), true
	if r.Blocked.Exhausted && t.entry == &f.entries[len(f.entries)-1] {
		b.exhaustedTo = before.exhaustedTo
		if t.looksAhead { // only a probe sees new messages
			b.exhaustedTo = f.queue.DispatchedMax()
		}
	}
	return b
}

// lastAccepted returns when an upstream last accepted a message of the lane, or else when the lanes were opened.
func (l *lane) lastAccepted() time.Time {
	return l.set.opened.Add(time.Duration(l.acceptedAfter.Load()))
}

// blocks reports whether the message is still the first of its track. b may be nil.
func (b *blocker) blocks(at *position) bool {
	if b == nil || b.cursor != at.cursor {
		return false
	}
	f := b.forwarder
	return at.spanFrom(b.track, 0, openEnd).from == b.offset && f.lane.set.o.Streams.Floor(f.queue) <= b.offset
}

// currentBlockers returns the messages that block the forwarder's tracks. It does not need the lock.
func (f *forwarder) currentBlockers() []*blocker {
	if f.shown.Load() == nil {
		return nil
	}
	at := f.snapshot()
	return slices.DeleteFunc(at.blockers[:], func(b *blocker) bool { return !b.blocks(&at.position) })
}

// exhaustedAt returns when the forwarder last found that only refused messages are left to try. It returns zero if it
// can send others, or if a message of its topic has been delivered since, which may show them to be at fault.
func (f *forwarder) exhaustedAt() (sentAt time.Time) {
	at, end := f.snapshot(), f.queue.DispatchedMax()
	accepted := f.lane.lastAccepted()
	for track, b := range at.blockers {
		switch {
		case at.cursor == nil || at.spanFrom(track, 0, end).empty():
		case !b.blocks(&at.position) || b.exhaustedTo < end || !b.sentAt.After(accepted):
			return time.Time{}
		case sentAt.IsZero() || b.sentAt.Before(sentAt):
			sentAt = b.sentAt
		}
	}
	return sentAt
}

// dropBlockersLocked forgets the blockers of a forwarder without a backlog: they have expired or were discarded.
func (f *forwarder) dropBlockersLocked() {
	for track, b := range f.blockers {
		if b != nil && b.refused {
			f.entries.forgetFailures(b)
		}
		f.blockers[track] = nil
	}
}

// forgetFailures ends the waits that a message has caused, now that it is no longer to be sent. If nothing else waits,
// no acknowledgement would end the outage, so verification takes over.
func (all entries) forgetFailures(b *blocker) {
	all.withdraw()
	for i := range all {
		e, s := &all[i], all[i].scheduler
		s.mu.Lock()
		e.retry, e.pauses, e.hold, e.largeBytes, e.restUntil = nil, nil, nil, 0, time.Time{}
		s.cut = slices.DeleteFunc(s.cut, b.is)
		if s.live.empty() && s.backlog.empty() && len(s.resting) == 0 {
			s.pauses = nil
			s.endOutageLocked()
		}
		s.mu.Unlock()
	}
}

func (b *blocker) is(m *cutMessage) bool { return m.forwarder == b.forwarder && m.offset == b.offset }

// meetsAllMessages reports whether the batch has failed as any other would: on its way to the server, at the login, or
// for lack of a topic or a right.
func (t *transmission) meetsAllMessages(r forward.Result) bool {
	failed, onNetwork := errors.AsType[*net.OpError](r.Err)
	switch {
	case r.Blocked != nil && r.Blocked.MayBeLogin:
		return true
	case r.Blocked == nil && t.sentAt.IsZero(): // it has not got past the look-ups and the login
		return true
	case onNetwork && (failed.Op == "dial" || failed.Timeout()), errors.As(r.Err, new(*net.DNSError)):
		return true
	case forward.Forbidden(r.Err), errcode.Is(r.Err, protocol.TopicNotExist):
		return true
	case t.sender.Link == nil:
		return false
	}
	firstRejection, _ := t.sender.Link.Rejections()
	return !firstRejection.IsZero()
}
