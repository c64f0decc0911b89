package lanes

import (
	"time"

	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

// A barrier holds a topic's later messages until all earlier ones are settled; see Options.Barrier. A refused message is
// settled only when a later one gets through. So while such a message has nothing left to try, probes and the first message
// of each queue may pass the barrier, and are reported as reordered.

// exhaustionAge is how long it is relied on that a refused message has nothing left to try.
const exhaustionAge = time.Minute

// barrier returns the offset from which the queue waits for the others of its topic or for a replay, or math.MaxInt64.
func (f *forwarder) barrier() int64 {
	return min(f.lane.set.o.Sidecar.Barrier(f.lane.upstream, f.queue), f.replayBarrier())
}

// allowedEnd returns the offset before which the queue may be forwarded now.
func (f *forwarder) allowedEnd(end int64) int64 {
	first := f.cursor.Offset()
	switch {
	case first >= end:
		return end
	case f.awaitsExpiry():
		return first
	case f.lane.needsWitness():
		return min(end, max(f.barrier(), first+1))
	}
	return min(end, f.barrier())
}

// probeEnd returns the offset before which a probe may be chosen.
func (f *forwarder) probeEnd() int64 {
	if f.lane.needsWitness() {
		return f.queue.DispatchedMax()
	}
	return f.allowedEnd(f.queue.DispatchedMax())
}

// needsWitness reports whether a refused message of the topic waits for any other to get through.
func (l *lane) needsWitness() bool {
	exhausted := l.exhaustedAfter.Load()
	return exhausted > l.acceptedAfter.Load() && time.Since(l.set.opened)-time.Duration(exhausted) < exhaustionAge
}

// trackExhaustion records whether the topic needs a witness. The policies that rely on the order of a key get none
// from beyond a barrier, because the key's earlier messages may be in any queue.
func (f *forwarder) trackExhaustion(t *transmission, r forward.Result) {
	switch {
	case t.policy.Poison == streams.BlockKey, t.policy.Order == streams.LatestWins:
	case r.Probed != nil && r.Probed.Passed:
		f.lane.exhaustedAfter.Store(0)
	case r.Blocked != nil && r.Blocked.Exhausted:
		f.lane.exhaustedAfter.Store(int64(time.Since(f.lane.set.opened)))
	}
}

// reportPastBarrier reports a message that was stored although a barrier held it.
func (f *forwarder) reportPastBarrier(t *transmission, r forward.Result) {
	at, stored := t.from, r.Accepted > 0
	if r.Probed != nil {
		at, stored = r.Probed.Offset, r.Probed.Stored
	}
	ledger := t.owner.deliveries
	if stored && at >= t.barrier && ledger != nil {
		source := t.owner.source(f.lane.upstream, f.queue.Topic(), f.queue.ID(), t.track)
		ledger.Report(source, at, at+1, forward.CauseReordered)
	}
}
