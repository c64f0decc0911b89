package lanes

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A handover moves cursors without a lane from one upstream name to another. It is how a rename, a
// transfer, and the roll-back of either take effect.
type handover struct {
	from, to string
	cursors  []*spool.Cursor
}

// successor returns the upstream that takes over a cursor under the given settings, or "" if the cursor
// has a lane or stays as an orphan.
func (s *Set) successor(c *spool.Cursor, rules rules, upstreams map[string]Upstream) string {
	q, history := c.Queue(), s.history.load()
	lanes, own := rules.of(q.Topic()), history[c.Name()]
	switch {
	case lanes.to(c.Name()) != nil:
		return ""
	case own.Heir != "" && cursorOf(q, own.Heir) != nil && s.leavesOut(own.Heir, c):
		return ""
	case own.Heir != "":
		return own.Heir
	}
	return own.replacement(q, lanes, upstreams)
}

// replacement returns the upstream of a lane that is new to a queue and continues the work of r, or "".
// Where parallel routes lead to one destination, only a lane that stores messages as r does is r under a new name.
func (r record) replacement(q *spool.Queue, lanes rules, upstreams map[string]Upstream) string {
	sameDestination := func(lane *rule) bool {
		return r.Destination != "" && r.Destination == destinationOf(upstreams[lane.Upstream])
	}
	for _, lane := range lanes {
		name := lane.Upstream
		renamed := sameDestination(lane)
		parallel := r.Parallel || slices.ContainsFunc(lanes, func(other *rule) bool { return other != lane && sameDestination(other) })
		if sharing := featuresOf(upstreams[name]).Sharing; renamed && parallel && sharing != nil {
			renamed = r.storedLike(lane, sharing.Session, q.Topic(), stillOpen-1)
		}
		if cursorOf(q, name) == nil && (renamed || r.Heir == name || slices.Contains(r.Formerly, name)) {
			return name
		}
	}
	return ""
}

// restoreUnsavedCursors runs at a start. A crash can leave a queue that has been forwarded without a cursor,
// and then without a handover of its delivery state.
func (s *Set) restoreUnsavedCursors(rules rules, upstreams map[string]Upstream) {
	for q := range s.spool.Queues() {
		lanes := rules.of(q.Topic())
		for name, r := range s.history.load() {
			// A crash just after a handover leaves delivery state under the old name.
			continues := func(c *spool.Cursor) bool {
				return c.Name() == name || slices.Contains(s.history.load()[c.Name()].Formerly, name)
			}
			if lanes.to(name) != nil || slices.ContainsFunc(q.Cursors(), continues) || r.replacement(q, lanes, upstreams) == "" {
				continue
			}
			if n, _ := s.o.Edge.Ledger(name).Note(forward.Source{Topic: q.Topic(), Queue: int(q.ID())}); n.Sent > 0 {
				_, _ = s.spool.Cursor(name, q, q.Min()) // fails only if the spool is closed
			}
		}
	}
}

// leavesOut reports whether the heir's own lane may have filtered out messages that wait at a cursor.
// Removing a filter does not bring those back.
func (s *Set) leavesOut(heir string, c *spool.Cursor) bool {
	topic, history := c.Queue().Topic(), s.history.load()
	return before(c) > 0 && !forward.Implicit(topic) && history[heir].hadOtherFilter(topic, history[c.Name()].filterOf(topic))
}

// startOffset returns where a new cursor begins: at the cursor of an upstream that is transferring to this
// one, has taken over from it, or has failed to hand over to it. Otherwise it begins at resumeOffset.
func (s *Set) startOffset(lane *rule, q *spool.Queue) int64 {
	name, history := lane.Upstream, s.history.load()
	for _, c := range q.Cursors() {
		failed := slices.Contains(history[name].Formerly, c.Name()) && !s.plan.Load().rules.join(c.Name(), q.Topic())
		if r := history[c.Name()]; failed || r.Heir == name || slices.Contains(r.Formerly, name) {
			return c.Offset()
		}
	}
	return s.resumeOffset(lane, q)
}

// planHandovers groups the cursors that have a successor.
func (s *Set) planHandovers(rules rules, upstreams map[string]Upstream) []*handover {
	return s.extendHandovers(nil, rules, upstreams)
}

// extendHandovers adds the cursors that have a successor and are in no handover yet.
func (s *Set) extendHandovers(all []*handover, rules rules, upstreams map[string]Upstream) []*handover {
	planned := map[*spool.Cursor]bool{}
	for _, h := range all {
		for _, c := range h.cursors {
			planned[c] = true
		}
	}
	for c := range s.cursors() {
		to := s.successor(c, rules, upstreams)
		if to == "" || planned[c] {
			continue
		}
		at := slices.IndexFunc(all, func(h *handover) bool { return h.from == c.Name() && h.to == to })
		if at < 0 {
			at, all = len(all), append(all, &handover{from: c.Name(), to: to})
		}
		all[at].cursors = append(all[at].cursors, c)
	}
	return all
}

func (s *Set) forwardersOf(handovers []*handover) (all []*forwarder) {
	for _, h := range handovers {
		for _, c := range h.cursors {
			if f := s.forwarder(h.from, c.Queue()); f != nil {
				all = append(all, f)
			}
		}
	}
	return all
}

// handOver carries out handovers whose forwarders have no batch in flight.
func (s *Set) handOver(handovers []*handover) (err error) {
	for _, h := range handovers {
		if e := s.moveCursors(h); e != nil {
			err = errors.Join(err, fmt.Errorf("from %s to %s: %w", h.from, h.to, e))
		}
	}
	if len(handovers) == 0 {
		return nil
	}
	remaining := map[string]bool{}
	for c := range s.cursors() {
		remaining[c.Name()] = true
	}
	s.saveHistory(func(all records) {
		for _, h := range handovers {
			if all.succeed(h.from, h.to); !remaining[h.from] {
				all.setHeir(h.from, "")
			}
		}
	})
	return err
}

// moveCursors copies all other state first and then renames the cursors in one step. After a power cut
// before that step, the next start does the same handover again.
//
// Where the heir has a cursor of its own, it has had the messages or will get them, so the old cursor is
// only removed.
func (s *Set) moveCursors(h *handover) error {
	var queues []*spool.Queue
	var redundant []*spool.Cursor
	moving := map[forward.Source]bool{}
	for _, c := range h.cursors {
		q := c.Queue()
		if cursorOf(q, h.to) != nil {
			redundant = append(redundant, c)
			continue
		}
		if err := s.copySplits(h, q); err != nil {
			return err
		}
		queues, moving[forward.Source{Topic: q.Topic(), Queue: int(q.ID())}] = append(queues, q), true
	}
	chosen := func(source forward.Source) bool {
		return source.For == "" && moving[forward.Source{Topic: source.Topic, Queue: source.Queue}]
	}
	if !slices.ContainsFunc(s.plan.Load().rules, func(r *rule) bool { return r.Upstream == h.from }) {
		if err := s.o.Letters.Transfer(h.from, h.to); err != nil {
			return err
		}
	}
	old := s.o.Edge.Ledger(h.from)
	if old != nil {
		s.divertFailovers(h)
		s.o.Edge.Ledger(h.to).Inherit(old, chosen)
	}
	err := s.spool.RenameCursors(map[string]string{h.from: h.to, h.from + LiveSuffix: h.to + LiveSuffix}, queues...)
	if old != nil && err == nil {
		old.Retire(chosen)
	}
	s.o.Logger.Info("an upstream has taken over from another", "from", h.from, "to", h.to, "queues", len(h.cursors))
	return errors.Join(err, s.removeOrphans(h.from, redundant))
}

// copySplits replaces the heir's splits of a queue, so that messages keep their tracks.
func (s *Set) copySplits(h *handover, q *spool.Queue) error {
	saved, err := state.LoadValue[splitsFile](s.splitsFile(h.from, q))
	if err != nil {
		return err
	}
	file := s.splitsFile(h.to, q)
	stale, err := state.LoadValue[splitsFile](file)
	if err != nil || len(saved.Splits)+len(stale.Splits) == 0 {
		return err
	}
	saved.Upstream = h.to
	return file.Save(state.JSON(saved))
}

// divertFailovers reports the messages that failover upstreams may have received for the old name.
func (s *Set) divertFailovers(h *handover) {
	for _, name := range slices.Sorted(maps.Keys(s.history.load())) {
		ledger := s.o.Edge.Ledger(name)
		for _, c := range h.cursors {
			for track := range replayTrack {
				ledger.Divert(forward.Source{Topic: c.Queue().Topic(), Queue: int(c.Queue().ID()), Track: track, For: h.from}, c.Offset())
			}
		}
	}
}

// inheritQuota gives a renamed upstream the used budget and the chosen profile of its old name. old is nil
// at a start.
func (s *Set) inheritQuota(old *scheduler, h *handover) {
	if history := s.history.load(); history[h.from].Destination == "" || history[h.from].Destination != history[h.to].Destination {
		return
	}
	if old != nil {
		old.quota.settle()
	}
	p, err := state.LoadValue[page](s.quotaFile(h.from))
	if err == nil && p.Used != nil {
		err = s.quotaFile(h.to).Save(state.JSON(p))
	}
	if err != nil {
		s.o.Logger.Warn("cannot carry the used budget over to a renamed upstream; it starts from zero", "upstream", h.to, "err", err)
	}
}
