package lanes

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

// Revived messages had expired by a clock that has stepped back since. The cursor has passed them, so they go on a
// track of their own, as dead letters do. The rest of their queue waits, unless one of them is refused or cannot be read.

// revivedBatch bounds the revived messages that are read at once.
var revivedBatch = spool.Limit{Messages: 256, Bytes: 512 << 10}

// revived returns the ranges of q that are due for an upstream, under its present name or a former one.
func (s *Set) revived(name string, q *spool.Queue) []streams.Suspension {
	return slices.DeleteFunc(s.o.Streams.Revived(q), func(due streams.Suspension) bool { return !s.succeeds(name, due.Upstream, q) })
}

// succeeds reports whether an upstream is the other one, or has taken over its cursor in q.
func (s *Set) succeeds(name, other string, q *spool.Queue) bool {
	return name == other || slices.Contains(s.history.load()[name].Formerly, other) && cursorOf(q, other) == nil
}

// awaitsExpiry reports whether the queue must not be forwarded from its cursor just now.
func (f *forwarder) awaitsExpiry() bool {
	s := f.lane.set
	return s.o.Streams.Undecided(f.queue, f.cursor.Offset()) || !f.revivalStuck.Load() && len(s.revived(f.lane.upstream, f.queue)) > 0
}

// runRevivals gives each upstream a goroutine for as long as it has revived messages, until ctx ends.
func (s *Set) runRevivals(ctx context.Context) {
	var group sync.WaitGroup
	defer group.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.o.Streams.Revivals():
		}
		for _, sched := range s.plan.Load().schedulers {
			if !sched.reviving.Swap(true) {
				group.Go(func() { s.sendAllRevived(ctx, sched) })
			}
		}
	}
}

// sendAllRevived sends a batch of each queue in turn, until none is left or the scheduler is replaced.
func (s *Set) sendAllRevived(ctx context.Context, sched *scheduler) {
	defer sched.reviving.Store(false)
	for failures := 0; ctx.Err() == nil && s.plan.Load().schedulers[sched.name] == sched; {
		found, progress := false, false
		for l, forwarders := range s.activeLanes() {
			r := l.route.Load()
			if r == nil || r.schedulers[0] != sched {
				continue
			}
			for _, f := range forwarders {
				due := s.revived(l.upstream, f.queue)
				if len(due) > 0 && ctx.Err() == nil {
					found, progress = true, f.sendRevived(ctx, r, due[0]) || progress
				}
			}
		}
		switch {
		case !found:
			return
		case progress:
			failures = 0
		default:
			wake.Sleep(ctx, min(sched.settings.Load().Backoff.Delay(failures), maxFaultPause))
			failures++
		}
	}
}

// sendRevived makes one attempt with the first messages of a range, and reports whether it has settled any.
func (f *forwarder) sendRevived(ctx context.Context, r *route, due streams.Suspension) bool {
	s := f.lane.set
	if s.o.Streams.Undecided(f.queue, due.From) {
		return false
	}
	out, to, err := f.readRevived(ctx, r, due)
	if err != nil {
		f.noteRevival(err)
		return false
	}
	shift := due.Sequence - due.From
	if len(out) > 0 && f.revivalReported.Swap(due.To+shift) != due.To+shift {
		f.reportRevived(r, due.From, due.To)
	}
	for i := range out {
		out[i].QueueOffset += shift
	}
	current := func() bool { // the wait for a permit may outlast their ttl
		return slices.Contains(s.revived(r.Upstream, f.queue), due) && !s.o.Streams.Undecided(f.queue, due.From)
	}
	result := s.resend(ctx, r.Upstream, out, resendOptions{track: revivedTrack, unrefused: true, wanted: current})
	counts := Counts{Sent: int64(result.Accepted), Forwarded: int64(result.Accepted)}
	if result.Accepted < len(out) {
		m := &out[result.Accepted]
		m.QueueOffset -= shift
		to = m.QueueOffset
		rejected := forward.Rejection(result.Err)
		if rejected != nil {
			t := &transmission{policy: s.o.Streams.Policy(m.Topic)}
			err = f.park(ctx, t, m, rejected)
			to += int64(len(t.fates))
			if slices.Contains(t.fates, parked) {
				counts.Parked++
			}
		} else if result.Blocked != nil { // only other messages can show that this one is at fault
			err = result.Err
		}
	}
	if err != nil || to > due.From {
		f.noteRevival(err)
	}
	if to == due.From {
		return false
	}
	due.To = to
	f.lane.count(r.schedulers[0], counts, to-due.From)
	s.o.Streams.SettleRevived(f.queue, due, counts.Forwarded)
	return true
}

// noteRevival records whether an error keeps the revived messages from being sent.
func (f *forwarder) noteRevival(err error) {
	if !f.revivalStuck.Swap(err != nil) && err != nil && !errors.Is(err, context.Canceled) {
		f.log().Warn("cannot forward a message that had expired by a wrong clock; retrying while later ones overtake it", "err", err)
	}
}

// readRevived returns the messages to send among the first ones of a range, and the offset after those.
func (f *forwarder) readRevived(ctx context.Context, r *route, due streams.Suspension) (out []message.Message, to int64, err error) {
	s := f.lane.set
	if due.From < f.queue.Min() { // the streams are about to show them, or to find them gone
		return nil, due.From, nil
	}
	var b buffer
	goneTo, err := b.fill(s.read, f.queue, span{from: due.From, to: due.To}, revivedBatch)
	if len(b.read) == 0 {
		return nil, goneTo, err
	}
	policy := s.o.Streams.Policy(f.queue.Topic())
	out, to = b.read[:0], due.From+int64(len(b.read))
	for _, m := range b.read {
		if !r.wants(&m) || s.o.Sidecar.Withholds(&m) {
			continue
		}
		taken, err := s.o.Letters.Hold(ctx, r.Upstream, &m, blockingKey(policy, &m))
		if err != nil {
			return nil, 0, err
		}
		if !taken {
			out = append(out, m)
		}
	}
	if policy.Order == streams.LatestWins {
		out, err = f.withoutSuperseded(out, r, keySourceOf(policy), due.To)
	}
	return out, to, err
}

// withoutSuperseded leaves out the messages whose key occurs again from an offset on, since that value may be upstream.
func (f *forwarder) withoutSuperseded(ms []message.Message, r *route, by keySource, from int64) (_ []message.Message, err error) {
	found := newest{}
	for i := range ms {
		found.note(by.of(&ms[i]), 0)
	}
	for later := (span{from: from, to: f.queue.DispatchedMax()}); !later.empty() && err == nil; {
		later.from, err = f.scan(later, func(offset int64, properties []byte, body bodyfield.Body) {
			key := by.ofContent(properties, body)
			_, asked := found[hashKey(key)]
			if asked && r.wantsContent(properties, body) {
				found.note(key, offset)
			}
		})
	}
	return slices.DeleteFunc(ms, func(m message.Message) bool { return found.supersedes(by.of(&m), m.QueueOffset) }), err
}

// reportRevived reports the messages in [from, to) that another track may have sent or overtaken.
func (f *forwarder) reportRevived(r *route, from, to int64) {
	for _, e := range newEntries(r, f) {
		ledger := e.scheduler.deliveries
		if ledger == nil {
			continue
		}
		for track := range replayTrack {
			source := e.scheduler.source(r.Upstream, f.queue.Topic(), f.queue.ID(), track)
			n, _ := ledger.Note(source)
			sent := min(to, max(n.Sent, n.Acked))
			ledger.Report(source, from, min(n.First, sent), forward.CauseReordered)
			ledger.Report(source, max(from, n.First), sent, forward.CauseReplay)
		}
	}
}
