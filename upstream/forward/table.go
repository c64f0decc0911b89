package forward

import (
	"log/slog"
	"maps"
	"sync"
	"weak"

	"github.com/sluicemq/sluice/internal/storage/state"
)

// A Table holds the delivery state of all upstreams of a spool, both the current and the saved one. A Ledger
// works on the section of one upstream. It is safe for concurrent use.
//
// A source can be locked across network calls, for which a save must not wait. So the holder of the lock
// stages a copy of the note, and a save writes only staged notes. Each of them is safe to start from, because its
// Sent covers all that is sent before the next one is durable. A power cut leaves, for each source:
//
//	after staging         the previous note, or this one if the file was rewritten meanwhile
//	during a save         the notes from before it, or all of its own; nothing has been sent on their account
//	after a save          a note that overstates Sent, and positions that are at least as new as the cursors
//	after a failed save   an older note. Forwarding continues, and the next save includes the rows
//
// Lock order: a State's mu, the Saver, Table.mu.
type Table struct {
	// Saver runs the saves, so that concurrent callers share one.
	Saver *state.Saver

	mu       sync.Mutex
	sections map[string]*section // by upstream
	due      map[rowID]bool      // staged for the next save
	deferred map[rowID]bool      // staged for the next SavePositions
}

// A section is the part of a Table for one upstream, which need not be configured.
type section struct {
	upstream   string
	records    map[string][]*record // by topic; only appended to
	stores     map[string]bool      // each Site.Store that a record has had
	ranges     []Range              // oldest first
	duplicates uint64               // upper bound since the process started
}

// A record is what a Table keeps of one source. Its State exists only while something refers to it.
// Each unlock packs the State into the record, from which it is rebuilt after it has been collected.
type record struct {
	live    weak.Pointer[State]
	current packed
	staged  packed // only its Note counts; zero until the first save
}

// A rowID names the note of a record, or without one the ranges of a section.
type rowID struct {
	section *section
	topic   string
	record  *record
}

// NewTable returns an empty table. save makes changed rows durable, and may call Rows. Its calls do not overlap.
func NewTable(save func(changed Rows) error, log *slog.Logger) *Table {
	t := &Table{sections: map[string]*section{}, due: map[rowID]bool{}, deferred: map[rowID]bool{}}
	t.Saver = state.NewSaver(state.SaverOptions{
		Save: func() error { return t.saveDue(save) }, Logger: log, Subject: "the edge's delivery state",
		Effect: "forwarding continues, but a crash now can cause duplicates that are not reported",
	})
	return t
}

// Load adds saved rows, which it keeps, before any other call. sent returns the Sent with which a note continues.
func (t *Table) Load(rows Rows, sent func(*Note) int64) {
	for r := range rows.all() {
		if r.Note == nil {
			t.section(r.Upstream).ranges = r.Ranges
		} else {
			r.Note.Sent = sent(r.Note)
			t.section(r.Upstream).load(*r.Note)
		}
	}
}

func (t *Table) section(upstream string) *section {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sections[upstream] == nil {
		t.sections[upstream] = &section{upstream: upstream, records: map[string][]*record{}, stores: map[string]bool{}}
	}
	return t.sections[upstream]
}

// load sets the state of a source to a saved note.
func (s *section) load(n Note) {
	r := s.set(stateValues{Note: n, savedSent: n.Sent, savedHash: destinationHash(n), inherited: n.Sent})
	r.staged, s.stores[n.Site.Store] = r.current, true
}

// set adds or replaces the current values of a source that has no State.
func (s *section) set(v stateValues) *record {
	r := s.find(v.Source)
	if r == nil {
		r = new(record)
		s.records[v.Source.Topic] = append(s.records[v.Source.Topic], r)
	}
	r.current = pack(v)
	return r
}

// find returns nil for an unknown source.
func (s *section) find(source Source) *record {
	for _, r := range s.records[source.Topic] {
		if r.current.isOf(source) {
			return r
		}
	}
	return nil
}

// stageNote leaves the note of a locked state for the next save, or if it is not due for SavePositions.
func (t *Table) stageNote(s *State, due bool) {
	n, id := s.Note, rowID{s.ledger.section, s.Source.Topic, s.record}
	n.Sent, s.kept = s.SentBound(), n.positions()
	t.mu.Lock()
	defer t.mu.Unlock()
	s.record.staged = pack(stateValues{Note: n})
	if due {
		t.markDueLocked(id)
	} else {
		t.deferred[id] = true
	}
}

func (t *Table) markDueLocked(id rowID) {
	delete(t.deferred, id)
	t.due[id] = true
	t.Saver.Changed()
}

// flush returns when the rows that are due have been saved, or cannot be. The Saver logs a failure, and a Fence acts on it.
func (t *Table) flush() { _ = t.Saver.Flush() }

// SavePositions makes all staged rows durable, and with them where the upstreams have stored the messages acknowledged
// so far. It must be called before a cursor that has passed those becomes durable, or a crash can hide their loss.
func (t *Table) SavePositions() {
	t.mu.Lock()
	for id := range t.deferred {
		t.markDueLocked(id)
	}
	t.deferred = map[rowID]bool{} // an emptied map keeps its memory
	t.mu.Unlock()
	t.flush()
}

// StageLanded leaves for SavePositions how far the receivers' cursors of a local queue have come. After a crash the spool
// usually shows that, but not below messages that a stream has dropped.
func (t *Table) StageLanded(topic string, queue int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.sections {
		for _, r := range s.records[topic] {
			if r.stageLanded(topic, queue) {
				t.deferred[rowID{s, topic, r}] = true
			}
		}
	}
}

// stageLanded changes nothing else, because the staged note of a locked source may be newer than the current one.
func (r *record) stageLanded(topic string, queue int) (changed bool) {
	now := r.current.unpack(topic)
	if now.Source.Queue != queue || r.staged == (packed{}) {
		return false
	}
	staged := r.staged.unpack(topic)
	if now.Landed <= staged.Landed || staged.LostTo > 0 || destinationHash(now.Note) != destinationHash(staged.Note) {
		return false
	}
	staged.Landed = now.Landed
	r.staged = pack(staged)
	return true
}

func (t *Table) saveDue(save func(Rows) error) error {
	t.mu.Lock()
	t.Saver.Include()
	due, changed := t.due, Rows{}
	t.due = map[rowID]bool{}
	for id := range due {
		changed.add(id)
	}
	t.mu.Unlock()
	err := save(changed)
	if err != nil {
		t.mu.Lock()
		maps.Copy(t.due, due)
		t.mu.Unlock()
	}
	return err
}

// Rows returns a copy of all staged rows.
func (t *Table) Rows() Rows {
	t.mu.Lock()
	defer t.mu.Unlock()
	rows := Rows{}
	for _, s := range t.sections {
		rows.add(rowID{section: s})
		for topic, records := range s.records {
			for _, r := range records {
				rows.add(rowID{s, topic, r})
			}
		}
	}
	return rows
}
