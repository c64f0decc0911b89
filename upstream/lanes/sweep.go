package lanes

import (
	"errors"
	"time"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

const (
	// A sweep tracks up to maxSweepKeys keys while all sweeps of a Set have fewer than maxSetKeys, and minSweepKeys in
	// any case. It sends all messages of further keys. A key takes about 50 bytes.
	minSweepKeys, maxSweepKeys, maxSetKeys = 256, 1 << 15, 1 << 17
	// sparseReadBytes is how much a batch reads to find the messages that its sweep sends.
	sparseReadBytes = 1 << 20
)

// A sweep is one pass of a track over the unsent messages of a latest-wins queue. It surveys them, and then sends the last
// one of each key. Its end stays fixed meanwhile, or the keys at the front would take every permit. The next sweep begins
// when this one is settled.
//
// Nothing of a sweep is saved. A message is skipped only for a later one, which the cursor has yet to pass, so a restart
// finds that again.
type sweep struct {
	route *route
	key   keySource
	began time.Time

	from, surveyed, to int64
	newest             newest // by valueID
	untracked          int64  // messages to be sent that have no place in newest

	answered bool // the upstream has accepted or refused one of its messages
	outdated bool // an outage has come before that, so the end may still move
}

func newSweep(r *route, p *streams.Policy, from, to int64) *sweep {
	return &sweep{route: r, key: keySourceOf(p), began: time.Now(), from: from, surveyed: from, to: to, newest: newest{}}
}

// kept returns how many of the surveyed messages are to be sent.
func (w *sweep) kept() int64 { return int64(len(w.newest)) + w.untracked }

// survey reads the next messages, and tracks new keys while there are fewer than maxKeys. An unreadable message ends the
// sweep, so that it supersedes nothing. The track reports it when it gets there.
func (w *sweep) survey(s *Set, q *spool.Queue, maxKeys int) {
	var err error
	w.surveyed, err = s.scan(q, span{from: w.surveyed, to: w.to}, func(offset int64, properties []byte, body bodyfield.Body) {
		if !w.route.wantsContent(properties, body) {
			return
		}
		id, ok := w.key.valueID(properties, body)
		_, tracked := w.newest[id]
		if ok && (tracked || len(w.newest) < maxKeys) {
			w.newest[id] = offset
		} else {
			w.untracked++
		}
	})
	if err != nil {
		w.surveyed++
		w.to = w.surveyed
	}
}

// supersedes reports whether the sweep sends a later message in place of this one. w may be nil.
func (w *sweep) supersedes(offset int64, properties []byte, body bodyfield.Body) bool {
	if w == nil {
		return false
	}
	id, ok := w.key.valueID(properties, body)
	return ok && w.newest[id] > offset
}

// settled records the result of a batch that was sent. w may be nil.
func (w *sweep) settled(r forward.Result) {
	if w == nil {
		return
	}
	refused := r.Blocked != nil || r.Probe || forward.Rejection(r.Err) != nil || errors.Is(r.Err, forward.ErrNextTrial)
	w.answered = w.answered || r.Accepted > 0 || refused
	w.outdated = !w.answered && r.Err != nil
}

// sweepLocked fits a batch of a latest-wins queue to the sweep of its track, which it begins if necessary. That happens
// only with a permit, so that the values are fresh. It returns false if the survey needs another permit.
func (f *forwarder) sweepLocked(t *transmission) bool {
	set, w := f.lane.set, f.sweeps[t.track]
	end := f.allowedEnd(f.queue.DispatchedMax())
	if t.track == liveTrack {
		end = min(end, t.in.To)
	} else if open := f.openSplit(); open != nil { // the live track may never get to its messages
		end = min(end, open.From)
	}
	switch {
	case w == nil:
		w = newSweep(t.route, t.policy, t.from, end)
		f.sweeps[t.track] = w
		f.markDue()
	case w.outdated:
		w.to, w.outdated = max(w.to, end), false
		f.markDue()
	}

	// After a crash, the upstream may have values that the cursor has not passed, and would discard their copies. An older
	// value that went now would stay the last there, so the keys of those messages are tracked beyond the usual limit.
	unsentFrom := t.owner.deliveries.UnsentFrom(t.owner.source(f.lane.upstream, f.queue.Topic(), f.queue.ID(), t.track))
	for i := 0; i < surveyReads && w.surveyed < w.to; i++ {
		before := len(w.newest)
		maxKeys := min(max(before+maxSetKeys-int(set.sweptKeys.Load()), minSweepKeys), maxSweepKeys)
		if w.surveyed < unsentFrom {
			maxKeys = maxSetKeys
		}
		w.survey(set, f.queue, maxKeys)
		set.sweptKeys.Add(int64(len(w.newest) - before))
	}
	if w.surveyed < w.to {
		return false
	}

	if t.track == mainTrack {
		f.bounded.Store(w.untracked <= fewMessages)
	}
	if !f.probes[t.track] { // a probe may be any later message
		t.to = min(t.to, w.to)
		t.sparse = w.kept() < w.to-w.from
	}
	return true
}

// endSweepsLocked ends the sweeps that are settled, or that a reload has outdated. A nil policy ends all.
func (f *forwarder) endSweepsLocked(p *streams.Policy) {
	for track, w := range f.sweeps {
		if w == nil {
			continue
		}
		if p == nil || p.Order != streams.LatestWins || keySourceOf(p) != w.key || f.route != w.route || f.spanFrom(track, 0, openEnd).from >= w.to {
			f.lane.set.sweptKeys.Add(-int64(len(w.newest)))
			f.sweeps[track] = nil
		}
	}
}

// sweepsKeepUp reports whether the backlog of a latest-wins queue counts as live data, because little of it is to be
// sent, or because the next values would linger anyway.
func (f *forwarder) sweepsKeepUp(p *streams.Policy) bool {
	if p.Order != streams.LatestWins {
		return false
	}
	w := f.sweeps[mainTrack]
	return w == nil || w.kept() <= fewMessages || time.Since(w.began) < time.Duration(f.via.Load().scheduler.tick.linger.Load())
}

// sweptAway reports whether the sweep of a batch skips m. It does not while a producer waits for m to reach the upstream.
func (f *forwarder) sweptAway(t *transmission, m *message.Message) bool {
	return f.sweeps[t.track].supersedes(m.QueueOffset, m.Properties, bodyfield.Of(m)) &&
		(t.policy.Ack != protocol.LevelUpstream || f.lane.set.o.Streams.Age(m.PhysicalOffset).Certain >= t.policy.AckTimeout)
}

// readLimit returns how much the batch reads. What a sweep skips takes no part of the permit.
func (t *transmission) readLimit() spool.Limit {
	if !t.sparse {
		return t.limit
	}
	limit := spool.Limit{Messages: max(t.limit.Messages, probeReach), Bytes: max(t.limit.Bytes, sparseReadBytes)}
	if t.track == liveTrack {
		limit.Messages = liveBatch
	}
	return limit
}

// Superseded returns a function that reports whether an upstream may lack a message of q because of latest-wins, or nil under
// another order. The function needs rising offsets, and reads the queue from the first one on. It takes no lock.
//
// Gap records cannot tell: their ranges include messages that were sent, and only the newest records are kept.
func (s *Set) Superseded(upstream string, q *spool.Queue) func(*message.Message) bool {
	r, p := s.plan.Load().route(upstream, q.Topic()), s.o.Streams.Policy(q.Topic())
	if r == nil || p.Order != streams.LatestWins {
		return nil
	}
	var w *sweep
	return func(m *message.Message) bool {
		if w == nil {
			w = newSweep(r, p, m.QueueOffset, q.DispatchedMax())
		}
		for w.surveyed < w.to {
			w.survey(s, q, maxSetKeys)
		}
		id, ok := w.key.valueID(m.Properties, bodyfield.Of(m))
		return ok && w.newest[id] != m.QueueOffset // also for a key that is not tracked
	}
}
