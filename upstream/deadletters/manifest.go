package deadletters

import (
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/sluicemq/sluice/internal/storage/state"
)

// The store's manifest lists each dead letter by its id, with one of these generations, so that a start
// notices a deleted file.
const (
	undelivered = 1
	dispensable = 2 // it is done, or has been reported as damaged
)

func (s *Store) tracker(id int64) *state.Tracker {
	return state.Track(s.o.FS, filepath.Join(s.o.Dir, strconv.FormatInt(id, 10)), s.o.Logger)
}

// expect notes that the file of a letter durably exists.
func (s *Store) expect(id int64, at stage) {
	if at == done || at == damaged {
		s.tracker(id).Saved(dispensable)
	} else {
		s.tracker(id).Saved(undelivered)
	}
}

// forget must succeed before the files of letters are removed.
func (s *Store) forget(letters []*entry) error {
	trackers := make([]*state.Tracker, len(letters))
	for i, e := range letters {
		trackers[i] = s.tracker(e.ID)
	}
	return state.Forget(trackers...)
}

// checkLetters reports the undelivered letters whose files are missing, as one problem.
func (s *Store) checkLetters(present map[int64]stage) {
	var absent, lost []*state.Tracker
	for _, name := range state.Expected(s.o.FS, s.o.Dir) {
		id, err := strconv.ParseInt(name, 10, 64)
		if _, ok := present[id]; ok || err != nil {
			continue
		}
		s.ledger.NextID = max(s.ledger.NextID, id+1)
		t := s.tracker(id)
		absent = append(absent, t)
		if t.Noted() == undelivered {
			lost = append(lost, t)
		}
	}
	if len(lost) > 0 {
		lost[0].Lost(fmt.Errorf("files of dead letters are missing (%d, including this one)", len(lost)), undelivered)
	}
	_ = state.Forget(absent...) // otherwise the next start reports them again
	for id, at := range present {
		s.expect(id, at)
	}
}
