package edge

import (
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/forward"
	statefiles "github.com/sluicemq/sluice/internal/state"
)

// maxChangeTopics is the number of topics above which a change is saved by rewriting the file. A
// journal line is built in memory, and the file is not.
const maxChangeTopics = 1000

// A store makes rows durable in edge.json. Concurrent callers share one flush. It is safe for
// concurrent use.
//
// Lock order: the saver, mu.
type store struct {
	log *slog.Logger

	saver   *statefiles.Saver // its lock guards the fields below
	file    *statefile.File[state]
	state   *state // includes unsaved rows; changing it also needs mu, so either lock allows reading
	unsaved table  // rows of failed saves
	// unsavedCopies is state.Copies until that has been saved.
	unsavedCopies *copies
	rewrite       bool // the next save must leave no change in the journal

	mu     sync.Mutex
	queued table // rows for the next save
}

func newStore(file *statefile.File[state], loaded *state, log *slog.Logger) *store {
	s := &store{log: log, file: file, state: loaded}
	s.saver = statefiles.NewSaver(statefiles.SaverOptions{
		Save: s.write, Logger: log, Subject: "the edge's delivery state",
		Effect: "forwarding continues, but a crash now can cause duplicates that are not reported",
	})
	return s
}

// keep applies change to the rows of the next save, and returns when that save has succeeded or
// failed. The rows of a failed save are part of the following one.
func (s *store) keep(change func(*table)) {
	s.mu.Lock()
	change(&s.queued)
	batch := s.saver.Changed()
	s.mu.Unlock()
	_ = batch.Flush() // the saver logs a failure, and the fence acts on it
}

// keepCopies saves a new list of copies. After a failure it is part of the following save.
func (s *store) keepCopies(c *copies) error {
	s.saver.Lock()
	s.state.Copies, s.unsavedCopies = c, c
	s.saver.Unlock()
	return s.saver.Save()
}

// write makes the queued and the unsaved rows durable. Only the saver calls it.
func (s *store) write() (err error) {
	s.mu.Lock()
	s.saver.Include()
	rows := s.queued
	s.queued = table{}
	s.state.Rows.merge(&rows)
	s.mu.Unlock()
	s.unsaved.merge(&rows)
	if s.rewrite || len(s.unsaved.notes) > maxChangeTopics {
		err = s.file.Rewrite(s.state)
	} else {
		err = s.file.Save(&state{ID: s.state.ID, Epoch: s.state.Epoch, Rows: s.unsaved, Copies: s.unsavedCopies}, func() *state { return s.state })
	}
	if err == nil {
		s.unsaved, s.unsavedCopies, s.rewrite = table{}, nil, false
	}
	return err
}

// load returns the notes and ranges of an upstream.
func (s *store) load(name string) ([]forward.Note, []forward.Range) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state.Rows.notesOf(name), s.state.Rows.ranges[name]
}

// settle replaces each note by what current returns for it, and leaves the state in the file alone,
// without a journal. current is called with no lock held.
func (s *store) settle(current func(name string, saved forward.Note) forward.Note) {
	var changed table
	for _, topic := range s.topics() {
		for _, p := range s.notesOfTopic(topic) {
			name, saved := p.unpack(topic)
			if n := current(name, saved); n != saved {
				changed.setNote(name, n)
			}
		}
	}
	s.saver.Lock()
	s.mu.Lock()
	s.state.Rows.merge(&changed)
	s.mu.Unlock()
	if !changed.empty() || s.saver.Err() != nil {
		s.rewrite = true
		s.saver.Changed()
	} else if err := s.file.Settle(func() *state { return s.state }); err != nil {
		s.log.Warn("the edge's ledger stays in its journal", "err", err)
	}
	s.saver.Unlock()
	_ = s.saver.Flush()
}

func (s *store) topics() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.state.Rows.notes))
}

func (s *store) notesOfTopic(topic string) []packedNote {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.state.Rows.notes[topic])
}
