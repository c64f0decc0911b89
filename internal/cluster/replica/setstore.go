package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/internal/cluster/election"
)

// A setStore keeps the list of in-sync slaves where a successor will look for it.
type setStore interface {
	// copyOf returns the name under which a slave is listed.
	copyOf(id int64, store string) election.Copy
	start() startingSet
	// elects reports whether controllers that can be reached elect from the list, and quorums whether the list
	// may have a quorum. Neither blocks.
	elects() bool
	quorums() bool
	// prepare is called before a write. After an error there is none.
	prepare(ctx context.Context, removal bool) error
	// write saves a roster. After an error the store may have it.
	write(ctx context.Context, next roster) error
	// confirm writes the saved roster again. It returns nil only if this replica was the elected master after the call began.
	confirm(ctx context.Context, saved roster) error
}

// A roster is an in-sync set without its master.
type roster struct {
	slaves []election.Copy // sorted
	// quorum is the number of copies that a commit needs, the master included. 0 means all.
	quorum int
}

func (r roster) equal(o roster) bool { return r.quorum == o.quorum && slices.Equal(r.slaves, o.slaves) }

// addTo returns a list that has the roster, without changing the given one.
func (r roster) addTo(list []roster) []roster {
	if slices.ContainsFunc(list, r.equal) {
		return list
	}
	return append(slices.Clip(list), r)
}

// A startingSet is the list with which an epoch begins.
type startingSet struct {
	// rosters has the saved one, and then those that may have replaced it.
	rosters []roster
	// awaited are the saved slaves that are expected to connect.
	awaited []election.Copy
}

func idsOf(copies []election.Copy) (ids []int64) {
	for _, c := range copies {
		ids = append(ids, c.ID)
	}
	return slices.Compact(ids)
}

// localSet is the setStore of a group without controllers: the master's replica.json.
type localSet struct{ m *master }

func (localSet) copyOf(id int64, _ string) election.Copy { return election.Copy{ID: id} }

func (s localSet) start() startingSet {
	var listed []election.Copy
	for _, id := range s.m.r.meta.get().InSync {
		listed = append(listed, election.Copy{ID: id})
	}
	return startingSet{rosters: []roster{{slaves: listed}}, awaited: listed}
}

// A promotion by hand asks a single slave, so each must have everything committed.
func (localSet) elects() bool  { return false }
func (localSet) quorums() bool { return false }

func (localSet) confirm(context.Context, roster) error { return errors.ErrUnsupported }

// prepare looks for a successor: a missing slave may have been promoted while this process was paused.
func (s localSet) prepare(ctx context.Context, removal bool) error {
	if removal {
		s.m.r.probe(ctx, s.m.absentPeers(), probeTimeout)
	}
	return nil
}

func (s localSet) write(_ context.Context, next roster) error {
	return s.m.r.meta.update(func(saved *meta) { saved.InSync = idsOf(next.slaves) })
}

var (
	errNoQuorum    = errors.New("a majority of the controllers is down or unreachable")
	errUnconfirmed = errors.New("the controllers have not confirmed the change")
)

// controllerSet is the setStore of one term of an elected master: the group's record at the controllers.
// A wiped slave is another copy there, so its acknowledgements never stand in for those of its former self.
type controllerSet struct {
	r      *Replica
	client *election.Client
	term   int64
	self   election.Copy
	absent []election.Copy // at the election

	mu sync.Mutex
	// rosters has the last confirmed set, and all proposed since. It is never changed in place.
	rosters  []roster
	version  int64
	proposal *election.Set // nil once it is confirmed
}

func newControllerSet(r *Replica, client *election.Client, elected *election.Record) *controllerSet {
	slaves := slices.DeleteFunc(union(elected.InSync.Copies), func(c election.Copy) bool { return c == elected.Master })
	return &controllerSet{
		r: r, client: client, term: elected.Term, self: elected.Master, absent: elected.Absent,
		rosters: []roster{{slaves, elected.InSync.Quorum}}, version: elected.InSync.Version,
	}
}

func (*controllerSet) copyOf(id int64, store string) election.Copy {
	return election.Copy{ID: id, Store: store}
}

func (s *controllerSet) elects() bool { return s.client.View().Leader }
func (*controllerSet) quorums() bool  { return true }

// prepare waits for a Raft leader, because a proposal binds the master even if it cannot be confirmed. Before a
// removal it also waits while this master's own disk holds up the stream. Its slaves must stay electable then.
func (s *controllerSet) prepare(ctx context.Context, removal bool) error {
	if removal {
		s.r.store.Load().source.AwaitChange()
	}
	if !s.client.AwaitLeader(ctx, s.r.silenceTimeout()).Leader {
		return errNoQuorum
	}
	return nil
}

func (s *controllerSet) start() startingSet {
	s.mu.Lock()
	defer s.mu.Unlock()
	return startingSet{s.rosters, slices.DeleteFunc(slices.Clone(s.rosters[0].slaves), func(c election.Copy) bool { return slices.Contains(s.absent, c) })}
}

func (s *controllerSet) pending() *election.Set {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.proposal
}

// write proposes a set and waits at most max_lag for the record to have it. A proposal stays in the
// replica's reports until it is confirmed or replaced.
//
// replica.json follows, so that this replica can tell after a crash whether it committed alone. It gains a
// slave before the controllers can, and loses it after them.
func (s *controllerSet) write(ctx context.Context, next roster) error {
	ctx, cancel := context.WithTimeout(ctx, s.r.silenceTimeout())
	defer cancel()
	err := s.r.meta.update(func(m *meta) {
		m.InSync = slices.Compact(slices.Sorted(slices.Values(slices.Concat(m.InSync, idsOf(next.slaves)))))
	})
	if err != nil {
		return err
	}
	version := s.propose(next)
	s.client.Notify()
	_, err = s.client.Await(ctx, func(v election.View) bool {
		return v.Record.Term == s.term && v.Record.Master == s.self && v.Record.InSync.Version == version
	})
	if err != nil {
		return fmt.Errorf("%w within %s", errUnconfirmed, s.r.silenceTimeout())
	}
	s.mu.Lock()
	s.rosters, s.proposal = []roster{next}, nil
	s.mu.Unlock()
	_ = s.r.meta.update(func(m *meta) { m.InSync = idsOf(next.slaves) }) // a longer list only matters after a forced promotion
	return nil
}

func (s *controllerSet) confirm(ctx context.Context, saved roster) error {
	s.mu.Lock()
	s.proposal = nil // the controllers may have accepted it before this call
	s.mu.Unlock()
	return s.write(ctx, saved)
}

// propose returns the version under which a roster is proposed. It is above that of any other proposal, so
// that a delayed one cannot replace it.
func (s *controllerSet) propose(next roster) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	copies := union(next.slaves, []election.Copy{s.self})
	if s.proposal == nil || !slices.Equal(copies, s.proposal.Copies) || next.quorum != s.proposal.Quorum {
		s.version++
		s.proposal = &election.Set{Version: s.version, Copies: copies, Quorum: next.quorum}
		s.rosters = next.addTo(s.rosters)
	}
	return s.version
}
