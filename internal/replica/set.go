package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/election"
	"github.com/sluicemq/sluice/internal/replica/wire"
	"github.com/sluicemq/sluice/internal/wake"
)

// A position is a point in the stream: a log offset, and the sequence of a change of mirrored files.
type position struct {
	log      int64
	sequence uint64
}

func (p position) covers(o position) bool { return p.log >= o.log && p.sequence >= o.sequence }

// allSequences is what an Apache slave acknowledges, because it gets no state files.
const allSequences = math.MaxUint64

type membership int

const (
	outside membership = iota
	// joining slaves are waited for but not counted. Without this step, a slave could trail a busy master forever.
	joining
	inSync
)

// A member is a connected slave. The set's mutex guards its fields.
type member struct {
	copy  election.Copy // the id is apacheID for an Apache slave
	state membership
	acked position
	// goal is the end of the stream at goalTime. It is renewed whenever the slave reaches it.
	goal     position
	goalTime time.Time
	// disconnect ends the slave's connection. It must not block.
	disconnect func(reason error)
}

const apacheID = -1

// A commitTarget is the part of the spool that the set controls.
type commitTarget interface {
	Commit(offset int64) error
	Suspend(reason error)
	StopCommits()
}

// errHalted fails the waits of a replica that has stopped being the master.
var errHalted = errors.New("this master has stopped or stepped down")

// A syncSet decides what is committed: everything that all of its members have acknowledged, provided
// that there are enough of them.
//
// A setStore lists the slaves that have everything committed. Nothing is committed without a listed
// slave, so a slave's removal is saved before the master continues. Below min_in_sync nothing is
// committed at all, and absent slaves therefore stay listed and promotable.
type syncSet struct {
	target commitTarget
	end    func() position
	async  bool
	maxLag time.Duration
	log    *slog.Logger
	// changed is notified when membership or the saved list may have changed.
	changed wake.Signal

	mu        sync.Mutex
	minInSync int
	members   []*member
	// saved is the list in the setStore, and saving the one that is being written. Both bind.
	saved, saving []election.Copy
	saveErr       error
	// A starting master waits until graceEnd for the listed slaves. awaited are those that have not joined yet.
	awaited  []election.Copy
	graceEnd time.Time
	// opened is false until the peers have been asked for a newer master.
	opened, halted bool
	// inherited is the log's end at the start. An earlier run may have committed all of it.
	inherited  int64
	committed  position
	suspension error
	advanced   chan struct{} // closed when committed.sequence grows or the set halts; nil without waiters
}

func newSyncSet(target commitTarget, end func() position, o *Options, minInSync int, start startingSet) *syncSet {
	s := &syncSet{
		target: target, end: end, async: o.Async, maxLag: o.MaxLag, log: o.Logger, changed: wake.NewSignal(),
		minInSync: minInSync, saved: start.listed, saveErr: start.doubt, inherited: end().log,
	}
	if !o.Async {
		s.awaited, s.graceEnd = slices.Clone(start.awaited), time.Now().Add(o.MaxLag)
	}
	s.change(func() {})
	return s
}

// change runs f under the lock, and then commits, suspends or resumes as the new state allows.
func (s *syncSet) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	s.commit()
	var reason error
	switch count := s.count(); {
	case s.halted:
		return
	case count < s.minInSync:
		reason = fmt.Errorf("%d of the %d replicas that replication.min_in_sync requires are in sync", count, s.minInSync)
	case s.stalled():
		reason = fmt.Errorf("cannot remove a slave from the in-sync set: %w", s.saveErr)
	}
	if !sameReason(reason, s.suspension) {
		s.suspension = reason
		s.target.Suspend(reason)
	}
	s.changed.Notify()
}

// sameReason compares by text, because each change of the set makes a new error.
func sameReason(a, b error) bool {
	if a == nil || b == nil {
		return a == nil && b == nil
	}
	return a.Error() == b.Error()
}

// stalled reports whether commits wait for a removal that cannot be saved.
func (s *syncSet) stalled() bool { return s.saveErr != nil && !s.waitsForListed() }

// count returns the size of the in-sync set, which includes the master.
func (s *syncSet) count() int {
	n := 1
	for _, m := range s.members {
		if m.state == inSync {
			n++
		}
	}
	return n
}

func (s *syncSet) waitsFor(c election.Copy) bool {
	return slices.ContainsFunc(s.members, func(m *member) bool { return m.copy == c && m.state != outside })
}

func (s *syncSet) waitsForListed() bool {
	absent := func(c election.Copy) bool { return !s.waitsFor(c) }
	return !slices.ContainsFunc(s.saved, absent) && !slices.ContainsFunc(s.saving, absent)
}

// commit advances the committed position as far as possible.
func (s *syncSet) commit() {
	if !s.opened || s.halted || s.count() < s.minInSync || !s.waitsForListed() {
		return
	}
	limit := s.end()
	var slowest *member
	for _, m := range s.members {
		if m.state == outside {
			continue
		}
		if m.acked.log < limit.log {
			limit.log, slowest = m.acked.log, m
		}
		limit.sequence = min(limit.sequence, m.acked.sequence)
	}
	if limit.log > s.committed.log {
		if err := s.target.Commit(limit.log); err != nil {
			if slowest != nil {
				slowest.disconnect(fmt.Errorf("impossible acknowledgement: %w", err))
			}
			return
		}
		s.committed.log = limit.log
	}
	if limit.sequence > s.committed.sequence {
		s.committed.sequence = limit.sequence
		s.wakeWaiters()
	}
}

func (s *syncSet) wakeWaiters() {
	if s.advanced != nil {
		close(s.advanced)
		s.advanced = nil
	}
}

// appended commits new records if no slave has to be waited for.
func (s *syncSet) appended() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.commit()
}

// waitSequence returns nil once a change of mirrored files is committed, or errHalted.
func (s *syncSet) waitSequence(sequence uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.commit(); s.committed.sequence < sequence; {
		if s.halted {
			return errHalted
		}
		if s.advanced == nil {
			s.advanced = make(chan struct{})
		}
		advanced := s.advanced
		s.mu.Unlock()
		<-advanced
		s.mu.Lock()
	}
	return nil
}

// open permits commits.
func (s *syncSet) open() { s.change(func() { s.opened = true }) }

// halt ends all commits permanently, and fails those who wait for one.
func (s *syncSet) halt() {
	s.change(func() {
		s.halted = true
		s.target.StopCommits()
		s.wakeWaiters()
	})
}

func (s *syncSet) setMinInSync(n int) { s.change(func() { s.minInSync = n }) }

// add registers a connected slave, outside the in-sync set.
func (s *syncSet) add(c election.Copy, disconnect func(error)) *member {
	m := &member{copy: c, disconnect: disconnect, goal: s.end(), goalTime: time.Now()}
	s.change(func() { s.members = append(s.members, m) })
	return m
}

func (s *syncSet) remove(m *member) {
	s.change(func() { s.members = slices.DeleteFunc(s.members, func(o *member) bool { return o == m }) })
}

// acknowledge records what a slave has stored. The caller has checked that it was sent.
func (s *syncSet) acknowledge(m *member, acked position) {
	s.mu.Lock()
	m.acked = acked
	changed := s.review(m, time.Now())
	s.commit()
	s.mu.Unlock()
	if changed {
		s.change(func() {})
	}
}

// reviewAll removes lagging slaves. It is called several times within max_lag.
func (s *syncSet) reviewAll() {
	s.change(func() {
		for _, m := range s.members {
			s.review(m, time.Now())
		}
	})
}

// review moves a slave into or out of the in-sync set, and reports whether it did.
func (s *syncSet) review(m *member, now time.Time) bool {
	before, age := m.state, now.Sub(m.goalTime)
	switch {
	case m.acked.covers(m.goal):
		m.goal, m.goalTime = s.end(), now
		if m.state == outside && !s.async && (age <= s.maxLag/3 || m.acked.covers(m.goal)) {
			m.state = joining
		}
	case age > s.maxLag && m.state != outside:
		m.state = outside
		s.log.Warn("slave left the in-sync set: it has not acknowledged in time", "slave", m.copy.ID, "max_lag", s.maxLag)
	}
	if m.state == joining && m.acked.covers(s.committed) && m.acked.log >= s.inherited {
		m.state = inSync
		s.awaited = slices.DeleteFunc(s.awaited, func(c election.Copy) bool { return c == m.copy })
		s.log.Info("slave joined the in-sync set", "slave", m.copy.ID)
	}
	return m.state != before
}

// wanted returns the list that should be saved.
func (s *syncSet) wanted() (list []election.Copy) {
	tooFew, starting := s.count() < s.minInSync, time.Now().Before(s.graceEnd)
	for _, c := range s.saved {
		if tooFew || s.waitsFor(c) || starting && slices.Contains(s.awaited, c) {
			list = append(list, c)
		}
	}
	for _, m := range s.members {
		if m.state == inSync && m.copy.ID != apacheID {
			list = append(list, m.copy)
		}
	}
	return union(list)
}

// union returns the copies of all lists, sorted and once each.
func union(lists ...[]election.Copy) []election.Copy {
	all := slices.Concat(lists...)
	slices.SortFunc(all, election.Copy.Compare)
	return slices.Compact(all)
}

// save writes the wanted list, unless it is saved already. One goroutine calls it.
func (s *syncSet) save(ctx context.Context, store setStore) error {
	s.mu.Lock()
	wanted := s.wanted()
	if !s.halted && slices.ContainsFunc(s.saved, func(c election.Copy) bool { return !slices.Contains(wanted, c) }) {
		s.mu.Unlock()
		store.beforeRemoval(ctx)
		s.mu.Lock()
		wanted = s.wanted()
	}
	if s.halted || !s.opened || (slices.Equal(wanted, s.saved) && s.saveErr == nil) {
		s.mu.Unlock()
		return nil
	}
	before := s.saving
	s.saving = union(before, wanted)
	s.mu.Unlock()

	err := store.write(ctx, wanted)
	s.change(func() {
		// After any other error the store may have either list, so both continue to bind.
		if s.saveErr = err; err == nil {
			s.saved, s.saving = wanted, nil
		} else if errors.Is(err, errNoQuorum) {
			s.saving = before
		}
	})
	return err
}

// A memberView is a copy of a member's state.
type memberView struct {
	acked position
	flags wire.Flags
}

func (s *syncSet) view(m *member) memberView {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := memberView{acked: m.acked}
	if m.state == inSync {
		v.flags |= wire.InSync
	}
	if slices.Contains(s.saved, m.copy) && m.acked.log >= s.committed.log {
		v.flags |= wire.Listed
	}
	if s.minInSync > 1 {
		v.flags |= wire.Required
	}
	if s.stalled() {
		v.flags |= wire.Stalled
	}
	return v
}

// health returns the size of the in-sync set, and why the spool is suspended, if it is.
func (s *syncSet) health() (count int, suspension error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.count(), s.suspension
}
