package deadletters

import (
	"context"
	"errors"
	"io/fs"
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
			s.o.Logger.Warn("notices of dead letters have to wait", "err", err)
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
	gone, kept := s.passedLocked()
	// The ledger first: until it is saved, only these files say that their IDs are taken.
	if len(gone) > 0 && s.ledger.save() == nil && s.forget(gone) == nil {
		for _, e := range gone {
			if err := s.o.FS.Remove(s.folder.path(e.ID, done)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				kept = append(kept, e)
			}
		}
		s.update(func() { s.index.rebuild(kept) })
	}
	return s.folder.keepReserve() && len(s.index.done) == 0
}

// passedLocked divides finished letters by whether their lanes are durably past them.
// No more are kept than there may be letters.
func (s *Store) passedLocked() (gone, kept []*entry) {
	if len(s.index.done) == 0 {
		return nil, nil
	}
	starts := map[queue]int64{}
	for _, c := range s.o.Cursors() {
		starts[queue{route{c.Name, c.Topic}, c.QueueID}] = c.Durable
	}
	for _, e := range s.index.letters {
		if q := (queue{e.route(), e.Queue}); e.stage == bundled { // like a lane, it can bring its messages again
			starts[q] = min(starts[q], e.Offset)
		}
	}
	excess := len(s.index.done) - s.current().MaxMessages
	for i, e := range s.index.done {
		if start, ok := starts[queue{e.route(), e.Queue}]; ok && start <= e.Offset && i >= excess {
			kept = append(kept, e)
		} else {
			gone = append(gone, e)
		}
	}
	return gone, kept
}
