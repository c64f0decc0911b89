package tracking

import (
	"hash/crc32"
	"maps"
	"math"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A Source has the commands that one downlink has fetched from one queue. Stamp and Moved accept a nil Source.
type Source struct {
	savedSource // guarded by Tracker.mu

	tracker *Tracker
	id      uint32
	changed wake.Signal
	queues  map[int32]localQueue // guarded by Tracker.settling
}

// A localQueue is what the last pass over a queue has found.
type localQueue struct {
	first     int64 // no command before this offset is open
	deletedAt int64 // Spool.DeletedBefore at that time
	groups    map[string]outcome.Position
}

type savedSource struct {
	outcome.Report
	Topic string `json:"topic"` // the local one
	// Generation grows when offsets get another meaning. The stamps of the one before stay valid up to Rewound.
	Generation int   `json:"generation,omitempty"`
	Rewound    int64 `json:"rewound,omitempty"`
	Forgotten  int64 `json:"forgotten,omitempty"` // the ranges before this offset were dropped, so its commands are not open
	Crashed    int64 `json:"crashed,omitempty"`   // the position at the last crash; see content.Doubtful
	// Readers has the open commands that each consumer group was given.
	Readers map[string]outcome.Ranges `json:"readers,omitempty"`
	// Unfiltered has the groups that read without a filter, each with the offset since which it has skipped no command.
	Unfiltered map[string]int64 `json:"unfiltered,omitempty"`
}

// Source returns the source with a name, for a downlink that is at an offset.
func (t *Tracker) Source(name, topic, tags string, next int64) *Source {
	if t == nil {
		return nil
	}
	id, filter := crc32.ChecksumIEEE([]byte(name+" "+topic)), crc32.ChecksumIEEE([]byte(tags))
	t.mu.Lock()
	defer t.mu.Unlock()
	s, fresh := t.content.Sources[id], outcome.Report{Start: next, Next: next, Tags: filter}
	if s == nil {
		s = &Source{savedSource: savedSource{Report: fresh, Topic: topic}}
		t.addLocked(id, s)
	} else if s.Tags != filter {
		s.rewindLocked(0)
		s.Report = fresh
	}
	return s
}

func (t *Tracker) addLocked(id uint32, s *Source) {
	s.tracker, s.id, s.changed, s.queues = t, id, wake.NewSignal(), map[int32]localQueue{}
	t.content.Sources[id] = s
	topics := map[string]bool{}
	for each := range maps.Values(t.content.Sources) {
		topics[each.Topic] = true
	}
	t.topics.Store(&topics)
}

// Stamp returns the stamp of the command before the offset to, which is the first one since the offset from.
func (s *Source) Stamp(from, to int64) Stamp {
	if s == nil {
		return ""
	}
	s.tracker.mu.Lock()
	defer s.tracker.mu.Unlock()
	if len(s.Ranges) == 0 { // after a crash, consumers may come before the downlink, and must find the source
		s.tracker.saver.Changed()
		s.tracker.urgent.Store(true)
	}
	return span{s.id, s.Generation, from, to}.stamp()
}

// Moved records that the downlink has changed its position without reading. It misses what it has passed.
func (s *Source) Moved(from, to int64) {
	if s == nil {
		return
	}
	s.tracker.mu.Lock()
	defer s.tracker.mu.Unlock()
	if to < max(from, s.Next) {
		s.rewindLocked(to)
	} else if from < to {
		s.setLocked(from, to, outcome.Missed)
	}
}

// rewindLocked forgets the offsets from one on, which the core may have given to other commands.
func (s *Source) rewindLocked(to int64) {
	s.Generation, s.Rewound, s.Forgotten = s.Generation+1, to, min(s.Forgotten, to)
	s.Start, s.Next, s.Stored, s.Unfiltered = min(s.Start, to), to, 0, nil
	for group, read := range s.Readers {
		s.Readers[group] = read.With(to, math.MaxInt64, outcome.Unknown)
	}
	s.setLocked(to, math.MaxInt64, outcome.Unknown)
}

func (s *Source) setLocked(from, to int64, state outcome.State) {
	s.Ranges = s.Ranges.With(from, to, state)
	if s.Ranges.Full() {
		s.Forgotten = s.Ranges[0].From
	}
	s.tracker.saver.Changed()
	if state != outcome.Stored { // which the log tells again
		s.tracker.urgent.Store(true)
		s.changed.Notify()
	}
}

// Flush saves the states that the log cannot tell. A failure is only logged, because it must not hold up commands.
func (t *Tracker) Flush() {
	if t != nil && t.urgent.Swap(false) {
		_ = t.saver.Flush()
	}
}

// Changed is notified when a command gets a final state.
func (s *Source) Changed() <-chan struct{} { return s.changed }

// ReportAt returns the report of a downlink whose durable position is next. stored is outcome.Report.Stored.
func (s *Source) ReportAt(next, stored int64) outcome.Report {
	t := s.tracker
	if s.settle() {
		t.events.Notify()
	}
	defer t.Flush()
	t.mu.Lock()
	defer t.mu.Unlock()
	s.Next, s.Stored = next, stored
	return s.Report
}
