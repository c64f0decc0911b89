package forward

import (
	"fmt"
	"slices"
	"testing"
)

// saveLog is a Keeper that lists the notes that it is given.
type saveLog struct {
	noKeeper
	saved []string
}

func (k *saveLog) KeepNotes(notes []Note) {
	for _, n := range notes {
		k.saved = append(k.saved, fmt.Sprintf("%s sent=%d at=%s", n.Source.Topic, n.Sent, n.Offsets))
	}
}

func TestEachChangeIsWrittenOnceAndWhenItIsDue(t *testing.T) {
	a, b, log := Source{Topic: "a"}, Source{Topic: "b"}, new(saveLog)
	l := NewLedger(LedgerOptions{Keeper: log, Notes: []Note{{Source: a}, {Source: b}, {Source: Source{Topic: "idle"}}}})
	expect := func(what string, want ...string) {
		t.Helper()
		if !slices.Equal(log.saved, want) {
			t.Errorf("%s: saved %q, want %q", what, log.saved, want)
		}
		log.saved = nil
	}

	l.WithState(a, func(s *State) { s.Offsets = "1" })
	l.WithState(b, func(s *State) { s.save(100) })
	expect("a position does not join another source's save", "b sent=100 at=")

	l.WithState(a, func(s *State) { s.save(200) })
	l.SavePositions()
	expect("a deferred note does not replace a newer one", "a sent=200 at=1")

	l.WithState(a, func(s *State) { s.Sent, s.Offsets = 5, "2" })
	l.WithState(a, func(s *State) {
		s.Offsets = "3"
		l.SavePositions()
	})
	expect("a save neither waits for a locked source nor lowers Sent", "a sent=200 at=2")

	l.StageExact()
	l.SavePositions()
	expect("a stop", "a sent=5 at=3", "b sent=0 at=")

	l.SavePositions()
	expect("no change")
}
