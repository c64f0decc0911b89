package replica

import (
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/state"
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
var errHalted = state.ErrSteppedDown

// A syncSet decides what is committed, by rules 1 to 3 of package election: the records that a quorum of its
// members have acknowledged, and the changes of state files that all of them have.
//
// A setStore lists the slaves. A change of the list is saved before the master relies on it. Below min_in_sync
// nothing is committed at all, and absent slaves therefore stay listed and promotable.
type syncSet struct {
	target commitTarget
	store  setStore
	end    func() position
	async  bool
	maxLag time.Duration
	log    *slog.Logger
	// lastChange returns the sequence after which the stream has only barriers, and what counts as one.
	lastChange func() uint64
	// stopping reports whether the replica has been told to stop. It is true before the service learns of that.
	stopping func() bool
	// changed is notified when membership or the saved list may have changed.
	changed wake.Signal

	mu        sync.Mutex
	minInSync int
	members   []*member
	// rosters has the one in the setStore, and then those that may have replaced it. All of them bind.
	rosters []roster
	saveErr error
	// postponed is true while the wanted roster waits for acknowledgements.
	postponed bool
	// A starting master waits until graceEnd for the listed slaves. awaited are those that have not joined yet.
	awaited  []election.Copy
	graceEnd time.Time
	// opened is false until the peers have been asked for a newer master.
	opened, halted bool
	// aligned is true once all listed slaves have joined this epoch, and so dropped any records of their own.
	aligned bool
	// shortSince is when the set fell below min_in_sync, and zero while it is large enough.
	shortSince time.Time
	// inherited is the log's end at the start. An earlier run may have committed all of it.
	inherited  int64
	committed  position
	suspension error
	advanced   chan struct{} // closed when committed.sequence grows or waits must fail; nil without waiters
}

func newSyncSet(target commitTarget, end func() position, lastChange func() uint64, o *Options, minInSync int, store setStore) *syncSet {
	start := store.start()
	s := &syncSet{
		target: target, store: store, end: end, async: o.Async, maxLag: o.MaxLag, log: o.Logger, changed: wake.NewSignal(),
		lastChange: lastChange, minInSync: minInSync, rosters: start.rosters, inherited: end().log,
		stopping: func() bool { return false },
	}
	if len(s.rosters) > 1 {
		s.saveErr = errUnconfirmed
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
	if s.stopsAlone() {
		s.wakeWaiters()
	}
	if s.count() >= s.minInSync {
		s.shortSince = time.Time{}
	} else if s.shortSince.IsZero() {
		s.shortSince = time.Now()
	}
	var reason error
	switch count := s.count(); {
	case s.halted:
		return
	case count < s.minInSync:
		reason = fmt.Errorf("%d of the %d replicas that replication.min_in_sync requires are in sync", count, s.minInSync)
	case s.stalled():
		reason = fmt.Errorf("cannot remove a slave from the in-sync set: %w", s.saveErr)
	}
	if reason != nil || s.suspension != nil {
		s.suspension = reason
		s.target.Suspend(reason)
	}
	s.changed.Notify()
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

// active returns the connected slave with a copy, unless it is outside the set.
func (s *syncSet) active(c election.Copy) *member {
	if i := slices.IndexFunc(s.members, func(m *member) bool { return m.copy == c && m.state != outside }); i >= 0 {
		return s.members[i]
	}
	return nil
}

func (s *syncSet) waitsForListed() bool {
	return !slices.ContainsFunc(s.rosters, func(r roster) bool {
		return slices.ContainsFunc(r.slaves, func(c election.Copy) bool { return s.active(c) == nil })
	})
}

// commit advances the committed position as far as possible.
func (s *syncSet) commit() {
	complete := s.waitsForListed()
	s.aligned = s.aligned || complete
	if !s.opened || s.halted || s.count() < s.minInSync || !s.aligned {
		return
	}
	limit := s.end()
	if !complete && !s.committed.covers(limit) {
		s.changed.Notify() // the absent slaves must go, or the controllers confirm a barrier
	}
	if offset := min(limit.log, s.committable()); offset > s.committed.log {
		if err := s.target.Commit(offset); err != nil {
			for _, m := range s.members {
				if m.acked.log == offset {
					m.disconnect(fmt.Errorf("impossible acknowledgement: %w", err))
				}
			}
			return
		}
		s.committed.log = offset
	}
	for _, m := range s.members {
		if m.state != outside {
			limit.sequence = min(limit.sequence, m.acked.sequence)
		}
	}
	if complete && limit.sequence > s.committed.sequence {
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
		if s.halted || s.stopsAlone() {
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
	changed := s.review(m, time.Now()) || s.postponed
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
	case m.state != outside && (age > s.maxLag || age >= s.maxLag/6 && s.holdsUpSave(m)):
		m.state = outside
		s.log.Warn("slave left the in-sync set: it has not acknowledged in time", "slave", m.copy.ID, "waited", age.Round(time.Millisecond))
	}
	// A slave that a quorum leaves behind may never reach the committed offset.
	if m.state == joining && m.acked.sequence >= s.committed.sequence && m.acked.log >= s.inherited &&
		(m.acked.log >= s.committed.log || s.activeQuorum() > 0) {
		m.state = inSync
		s.awaited = slices.DeleteFunc(s.awaited, func(c election.Copy) bool { return c == m.copy })
		s.log.Info("slave joined the in-sync set", "slave", m.copy.ID)
	}
	return m.state != before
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
	if saved := s.rosters[0]; slices.Contains(saved.slaves, m.copy) && (m.acked.log >= s.committed.log || saved.quorum > 0) {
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

// shortFor returns how long the set has been below min_in_sync.
func (s *syncSet) shortFor() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shortSince.IsZero() {
		return 0
	}
	return time.Since(s.shortSince)
}
