package lanes

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

const (
	// siblingWait is how long the repair of another track waits for the main track's loss to be found too.
	siblingWait = time.Second
	// maxSiblingWait bounds that wait while the main track's cursor has not been checked.
	maxSiblingWait = time.Minute
)

// A loss names a source of which an upstream has lost acknowledged messages. Its ledger has the offsets.
type loss struct {
	upstream string
	source   forward.Source
}

// direct reports whether the source is the main track at the lane's own upstream.
func (l loss) direct() bool { return l.source.Track == mainTrack && l.source.For == "" }

// lossQueue holds the losses that wait for repair, with the time of their report.
type lossQueue struct {
	mu      sync.Mutex
	waiting map[loss]time.Time
}

func (q *lossQueue) add(l loss) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting == nil {
		q.waiting = map[loss]time.Time{}
	}
	q.waiting[l] = time.Now()
}

func (q *lossQueue) take() map[loss]time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := q.waiting
	q.waiting = nil
	return all
}

func (q *lossQueue) putBack(all map[loss]time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	maps.Copy(all, q.waiting)
	q.waiting = all
}

// repairLosses has forwarders send again what their upstreams have lost, and returns when it must run
// again. A ledger keeps each loss durably until the cursor has gone back, so a crash only repeats this.
func (s *Set) repairLosses(ctx context.Context) time.Duration {
	waiting := s.losses.take()
	if len(waiting) == 0 {
		return wake.Forever
	}
	s.operating.Lock()
	defer s.operating.Unlock()
	losses, targets := map[*forwarder][]loss{}, map[*forwarder]int64{}
	for l, reported := range waiting {
		n, _ := s.o.Edge.Ledger(l.upstream).Note(l.source)
		switch f := s.forwarderOf(l); {
		case n.LostTo == 0:
			delete(waiting, l)
		case f == nil:
			s.recordLoss(ctx, l, math.MaxInt64)
			delete(waiting, l)
		case l.direct() || s.mainTrackChecked(l, n, time.Since(reported)):
			if from, ok := targets[f]; !ok || n.LostFrom < from {
				targets[f] = n.LostFrom
			}
			losses[f] = append(losses[f], l)
		}
	}
	resume, err := s.pause(slices.Collect(maps.Keys(targets)))
	if err == nil {
		err = s.rewind(targets, func(f *forwarder, from int64) { s.finishRepair(ctx, f, losses[f], from) })
	}
	resume()
	if err != nil {
		s.o.Logger.Error("cannot send again what an upstream has lost; retrying", "err", err)
	} else {
		for _, repaired := range losses {
			for _, l := range repaired {
				delete(waiting, l)
			}
		}
	}
	if len(waiting) == 0 {
		return wake.Forever
	}
	s.losses.putBack(waiting)
	return siblingWait
}

// forwarderOf returns the forwarder that can send a lost source again, or nil.
func (s *Set) forwarderOf(l loss) *forwarder {
	q, name := s.spool.LookupQueue([]byte(l.source.Topic), int32(l.source.Queue)), cmp.Or(l.source.For, l.upstream)
	if q == nil || !l.source.Spooled() || cursorOf(q, name) == nil || !s.plan.Load().rules.join(name, q.Topic()) {
		return nil
	}
	return s.forwarder(name, q)
}

// mainTrackChecked reports whether a loss on another track can be repaired now. The repair gives the main
// track a new epoch, after which a loss of its own would no longer be found.
func (s *Set) mainTrackChecked(l loss, lost forward.Note, waited time.Duration) bool {
	main, _ := s.o.Edge.Ledger(cmp.Or(l.source.For, l.upstream)).Note(forward.Source{Topic: l.source.Topic, Queue: l.source.Queue})
	unchecked := main.Site.Broker != "" && main.Site.Store == lost.Site.Store && main.Site.Boot != lost.Site.Boot
	return waited >= siblingWait && !unchecked || waited >= maxSiblingWait
}

// finishRepair updates the ledgers after a forwarder has gone back to from. Losses on other tracks are
// cleared last, because their messages only arrive once the main track has a new epoch.
func (s *Set) finishRepair(ctx context.Context, f *forwarder, losses []loss, from int64) {
	if i := slices.IndexFunc(losses, loss.direct); i >= 0 {
		s.recordLoss(ctx, losses[i], from)
	}
	f.restartSources(from, slices.ContainsFunc(losses, func(l loss) bool { return !l.direct() }))
	for _, l := range losses {
		s.recordLoss(ctx, l, from)
	}
}

// recordLoss writes a gap record for the lost messages before from, and clears the loss in the ledger.
func (s *Set) recordLoss(ctx context.Context, l loss, from int64) {
	ledger := s.o.Edge.Ledger(l.upstream)
	n, _ := ledger.Note(l.source)
	if to := min(from, n.LostTo); n.LostFrom < to && l.source.Spooled() && !forward.Implicit(l.source.Topic) {
		gap := streams.Gap{Topic: l.source.Topic, Queue: int32(l.source.Queue), From: n.LostFrom, To: to, Cause: streams.UpstreamLost, Upstream: cmp.Or(l.source.For, l.upstream)}
		if err := s.o.Streams.Lost(ctx, gap); err != nil {
			s.o.Logger.Error("cannot write a gap record; the loss is only in the upstream's status", "topic", gap.Topic, "err", err)
		}
	}
	ledger.Resend(l.source, from)
}
