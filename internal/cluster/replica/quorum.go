package replica

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
)

// This file has the quorums of a syncSet, and the changes of its roster. The caller holds the set's mutex, except for
// save and confirmBarriers.

// quorumOf returns the quorum of a set with that many slaves: a majority, and at least min_in_sync. It is 0 if that
// is the whole set, or if the election that a quorum needs is impossible: without controllers, or with Apache's slave.
func (s *syncSet) quorumOf(slaves int) int {
	quorum := max(s.minInSync, (slaves+1)/2+1)
	if quorum > slaves || slices.ContainsFunc(s.members, func(m *member) bool { return m.state != outside && m.copy.ID == apacheID }) || !s.store.quorums() {
		return 0
	}
	return quorum
}

// activeQuorum is the quorum of the slaves that are in the set or joining it.
func (s *syncSet) activeQuorum() int {
	slaves := 0
	for _, m := range s.members {
		if m.state != outside {
			slaves++
		}
	}
	return s.quorumOf(slaves)
}

// reachedBy returns the highest offset that a quorum has, given the offsets of all slaves. It reorders them.
func reachedBy(quorum int, offsets []int64) int64 {
	slices.Sort(offsets)
	switch {
	case len(offsets) == 0 || quorum == 1:
		return math.MaxInt64
	case quorum == 0:
		return offsets[0]
	}
	return offsets[max(0, len(offsets)-(quorum-1))]
}

// reached returns the log offset that a roster's quorum has acknowledged. Absent slaves count as having the
// offset that absent returns.
func (s *syncSet) reached(r roster, absent func(election.Copy) int64) int64 {
	offsets := make([]int64, 0, wire.MaxPeers)
	for _, c := range r.slaves {
		offset := absent(c)
		if m := s.active(c); m != nil {
			offset = max(offset, m.acked.log)
		}
		offsets = append(offsets, offset)
	}
	return reachedBy(r.quorum, offsets)
}

// committable returns the log offset that a quorum of each binding roster has, and one of the connected slaves.
// The latter satisfies min_in_sync, and lets the next roster catch up with a busy master.
func (s *syncSet) committable() int64 {
	offsets := make([]int64, 0, wire.MaxPeers)
	for _, m := range s.members {
		if m.state != outside {
			offsets = append(offsets, m.acked.log)
		}
	}
	limit := reachedBy(s.quorumOf(len(offsets)), offsets)
	for _, r := range s.rosters {
		limit = min(limit, s.reached(r, func(election.Copy) int64 { return 0 }))
	}
	return limit
}

// holdsUpSave reports whether a change of state files waits for one slave, although enough others have it.
func (s *syncSet) holdsUpSave(slow *member) bool {
	copies := 1
	for _, m := range s.members {
		if m.state == inSync && m.acked.sequence > slow.acked.sequence {
			copies++
		}
	}
	quorum := s.activeQuorum()
	return s.advanced != nil && quorum > 0 && copies >= quorum
}

// idleAlone reports whether an elected master has no slave, and nothing but barriers to commit. It then keeps its
// last slaves in the set, so that they stay electable.
func (s *syncSet) idleAlone() bool {
	return s.count() == 1 && s.committed.covers(position{s.end().log, s.lastChange()}) && s.store.elects()
}

// stopsAlone reports whether an elected master is stopping without its slaves, and has no record to commit. Its last
// saves then fail, which costs no more than a crash, so that the slaves stay electable. The set does not halt, because
// an input may still store what it has buffered.
func (s *syncSet) stopsAlone() bool {
	return s.stopping() && s.count() == 1 && len(s.rosters) == 1 && !s.waitsForListed() &&
		s.committed.log >= s.end().log && s.store.elects()
}

// wanted returns the roster that should be saved.
func (s *syncSet) wanted() roster {
	keepAll := s.count() < s.minInSync || s.idleAlone() || s.stopsAlone()
	starting := time.Now().Before(s.graceEnd)
	var list []election.Copy
	for _, c := range s.rosters[0].slaves {
		if keepAll || s.active(c) != nil || starting && slices.Contains(s.awaited, c) {
			list = append(list, c)
		}
	}
	for _, m := range s.members {
		if m.state == inSync && m.copy.ID != apacheID {
			list = append(list, m.copy)
		}
	}
	list = union(list)
	return roster{list, s.quorumOf(len(list))}
}

// proven reports whether a quorum of a roster has everything that this or an earlier master has committed.
func (s *syncSet) proven(next roster) bool {
	saved, committed := s.rosters[0], max(s.committed.log, s.inherited)
	return next.equal(saved) || s.reached(next, func(c election.Copy) int64 {
		if saved.quorum == 0 && slices.Contains(saved.slaves, c) {
			return committed
		}
		return 0
	}) >= committed
}

// union returns the copies of all lists, sorted and once each.
func union(lists ...[]election.Copy) []election.Copy {
	all := slices.Concat(lists...)
	slices.SortFunc(all, election.Copy.Compare)
	return slices.Compact(all)
}

// due returns the roster to write, if there is one, and whether it removes a slave.
func (s *syncSet) due() (next roster, removal, ok bool) {
	next, s.postponed = s.wanted(), false
	if s.halted || !s.opened || next.equal(s.rosters[0]) && s.saveErr == nil {
		return next, false, false
	}
	s.postponed = !s.proven(next)
	return next, slices.ContainsFunc(s.rosters[0].slaves, func(c election.Copy) bool { return !slices.Contains(next.slaves, c) }), !s.postponed
}

// confirmBarriers has the controllers confirm the barriers that wait for the absent slaves of an idle master.
func (s *syncSet) confirmBarriers(ctx context.Context) error {
	s.mu.Lock()
	saved, sequence := s.rosters[0], s.end().sequence
	due := sequence > s.committed.sequence && !s.halted && s.count() >= s.minInSync && !s.waitsForListed() && s.idleAlone()
	s.mu.Unlock()
	if !due {
		return nil
	}
	err := s.store.confirm(ctx, saved)
	s.change(func() {
		s.saveErr = err
		if err == nil && !s.halted {
			s.rosters, s.committed.sequence = []roster{saved}, max(s.committed.sequence, sequence)
			s.wakeWaiters()
		}
	})
	return err
}

// save writes the wanted roster, unless it is saved already. One goroutine calls it.
func (s *syncSet) save(ctx context.Context) error {
	if err := s.confirmBarriers(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	_, removal, ok := s.due()
	s.mu.Unlock()
	if !ok {
		return nil
	}
	if err := s.store.prepare(ctx, removal); err != nil {
		s.change(func() { s.saveErr = err })
		return err
	}
	s.mu.Lock()
	next, removalNow, ok := s.due()
	ok = ok && (removal || !removalNow)
	if ok {
		s.rosters = next.addTo(s.rosters)
	}
	s.mu.Unlock()
	if !ok {
		return nil
	}
	err := s.store.write(ctx, next)
	s.change(func() {
		s.saveErr = err
		if err == nil {
			s.rosters = []roster{next}
		}
	})
	return err
}
