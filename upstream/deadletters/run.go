package deadletters

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync"
	"time"
)

// choreInterval is the pause between rounds of housekeeping while there is any to do.
const choreInterval = 5 * time.Second

// Run sends what is replayed or no longer held, with one goroutine for each upstream
// that has had letters, and does the housekeeping in another, until ctx ends. It
// returns nil: what fails is tried again.
func (s *Store) Run(ctx context.Context) error {
	var all sync.WaitGroup
	defer all.Wait()
	all.Go(func() { s.keepHouse(ctx) })
	served := map[string]bool{}
	for {
		s.mu.RLock()
		changed := s.changed
		for r := range s.index.shelves {
			if !served[r.upstream] {
				served[r.upstream] = true
				all.Go(func() { s.deliver(ctx, r.upstream) })
			}
		}
		s.mu.RUnlock()
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

func (s *Store) keepHouse(ctx context.Context) {
	var again <-chan time.Time // nil while nothing is left over
	for failing := false; ; {
		changed := s.changes()
		err := s.announce(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			s.o.Logger.Warn("cannot publish the notices of dead letters; retrying", "err", err)
		}
		failing = err != nil
		if again == nil && (!s.sweep() || failing) {
			again = time.After(choreInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-again:
			again = nil
		}
	}
}

// sweep forgets finished letters that no lane can bring again, renews the reserve,
// and tells whether nothing is left to do.
func (s *Store) sweep() (clean bool) {
	s.disk.Lock()
	defer s.disk.Unlock()
	if gone := s.passedLocked(); len(gone) > 0 {
		_ = s.removeLocked(gone) // the next sweep tries again
	}
	return s.folder.keepReserve() && len(s.index.done) == 0
}

// removeLocked deletes letters, so that their messages are no longer known.
func (s *Store) removeLocked(letters []*entry) error {
	// The ledger first: until it is saved, only these files say that their IDs are taken.
	err := s.ledger.save()
	if err == nil {
		err = s.forget(letters)
	}
	if err != nil {
		return err
	}
	removed := map[*entry]bool{}
	for _, e := range letters {
		failure := s.o.FS.Remove(s.folder.path(e.ID, e.stage))
		if failure == nil || errors.Is(failure, fs.ErrNotExist) {
			removed[e] = true
		} else {
			err = failure
		}
	}
	s.update(func() {
		isRemoved := func(e *entry) bool { return removed[e] }
		s.index.letters = slices.DeleteFunc(s.index.letters, isRemoved)
		s.index.rebuild(slices.DeleteFunc(s.index.done, isRemoved))
	})
	return cmp.Or(err, s.folder.sync())
}

// laneStarts returns the offsets at which lanes begin after a crash.
func (s *Store) laneStarts() map[queue]int64 {
	starts := map[queue]int64{}
	for _, c := range s.o.Cursors() {
		starts[queue{route{c.Name, c.Topic}, c.QueueID}] = c.Durable
	}
	return starts
}

// passedLocked returns the finished letters whose lanes are durably past them.
// No more are kept than there may be letters.
func (s *Store) passedLocked() (gone []*entry) {
	if len(s.index.done) == 0 {
		return nil
	}
	starts := s.laneStarts()
	for _, e := range s.index.letters {
		if e.stage == bundled { // like a lane, it can bring its messages again
			starts[e.queue()] = min(starts[e.queue()], e.Offset)
		}
	}
	excess := len(s.index.done) - s.current().MaxMessages
	for i, e := range s.index.done {
		if start, ok := starts[e.queue()]; !ok || start > e.Offset || i < excess {
			gone = append(gone, e)
		}
	}
	return gone
}
