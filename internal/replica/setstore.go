package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/internal/election"
)

// A setStore keeps the list of in-sync slaves where a successor will look for it.
type setStore interface {
	// copyOf returns the name under which a slave is listed.
	copyOf(id int64, store string) election.Copy
	start() startingSet
	// beforeRemoval is called before a write that removes a slave.
	beforeRemoval(ctx context.Context)
	// write saves a sorted list. After errNoQuorum the store is unchanged; after other errors it may have the list.
	write(ctx context.Context, slaves []election.Copy) error
}

// A startingSet is the list with which an epoch begins.
type startingSet struct {
	// listed are the slaves that the store may have, and awaited those of them that are expected to connect.
	listed, awaited []election.Copy
	// doubt is not nil if the store may have fewer.
	doubt error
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
	return startingSet{listed: listed, awaited: listed}
}

// beforeRemoval looks for a successor: the slave may have been promoted while this process was paused.
func (s localSet) beforeRemoval(ctx context.Context) {
	s.m.r.probe(ctx, s.m.absentPeers(), probeTimeout)
}

func (s localSet) write(_ context.Context, slaves []election.Copy) error {
	return s.m.r.meta.update(func(saved *meta) { saved.InSync = idsOf(slaves) })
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
	// listed has the slaves of the last confirmed set, and of all proposals since.
	listed   []election.Copy
	version  int64
	proposal *election.Set // nil once it is confirmed
}

func newControllerSet(r *Replica, client *election.Client, elected *election.Record) *controllerSet {
	slaves := slices.DeleteFunc(union(elected.InSync.Copies), func(c election.Copy) bool { return c == elected.Master })
	return &controllerSet{
		r: r, client: client, term: elected.Term, self: elected.Master, absent: elected.Absent,
		listed: slaves, version: elected.InSync.Version,
	}
}

func (*controllerSet) copyOf(id int64, store string) election.Copy {
	return election.Copy{ID: id, Store: store}
}

// beforeRemoval waits while this master's own disk holds up the stream. Its slaves must stay electable then.
func (s *controllerSet) beforeRemoval(context.Context) { s.r.store.Load().source.AwaitChange() }

func (s *controllerSet) start() startingSet {
	s.mu.Lock()
	defer s.mu.Unlock()
	start := startingSet{listed: s.listed}
	start.awaited = slices.DeleteFunc(slices.Clone(s.listed), func(c election.Copy) bool { return slices.Contains(s.absent, c) })
	if s.proposal != nil {
		start.doubt = errUnconfirmed
	}
	return start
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
func (s *controllerSet) write(ctx context.Context, slaves []election.Copy) error {
	ctx, cancel := context.WithTimeout(ctx, s.r.silenceTimeout())
	defer cancel()
	// A proposal binds the master to new members, so none is made that cannot be confirmed.
	if _, err := s.client.Await(ctx, func(v election.View) bool { return v.Leader }); err != nil {
		return errNoQuorum
	}
	err := s.r.meta.update(func(m *meta) {
		m.InSync = slices.Compact(slices.Sorted(slices.Values(slices.Concat(m.InSync, idsOf(slaves)))))
	})
	if err != nil {
		return err
	}
	version := s.propose(slaves)
	s.client.Notify()
	_, err = s.client.Await(ctx, func(v election.View) bool {
		return v.Record.Term == s.term && v.Record.Master == s.self && v.Record.InSync.Version == version
	})
	if err != nil {
		return fmt.Errorf("%w within %s", errUnconfirmed, s.r.silenceTimeout())
	}
	s.mu.Lock()
	s.listed, s.proposal = slaves, nil
	s.mu.Unlock()
	_ = s.r.meta.update(func(m *meta) { m.InSync = idsOf(slaves) }) // a longer list only matters after a forced promotion
	return nil
}

// propose returns the version under which slaves are proposed. It is above that of any other proposal, so
// that a delayed one cannot replace it.
func (s *controllerSet) propose(slaves []election.Copy) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if copies := union(slaves, []election.Copy{s.self}); s.proposal == nil || !slices.Equal(copies, s.proposal.Copies) {
		s.version++
		s.proposal, s.listed = &election.Set{Version: s.version, Copies: copies}, union(s.listed, slaves)
	}
	return s.version
}
