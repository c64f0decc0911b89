package forward

import (
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
)

// savedNote keeps the note of one source.
type savedNote struct {
	noKeeper
	note Note
}

func (k *savedNote) KeepNotes(notes []Note) { k.note = notes[0] }

func TestOnlyAcknowledgedMessagesAreLostAfterBothEndsCrash(t *testing.T) {
	acknowledge := func(l *Ledger, end int64) {
		l.WithState(Source{}, func(s *State) {
			s.Landed = end
			s.acknowledgeTo(end, 0)
		})
	}
	filter := func(l *Ledger) {
		acknowledge(l, 10)
		l.Skip(Source{}, 5)
	}
	resume := func(l *Ledger) {
		filter(l)
		l.SavePositions()
		acknowledge(l, 15)
		l.SavePositions()
		acknowledge(l, 20)
	}
	// The ledger has not yet learned what an earlier process got acknowledged.
	failOver := func(l *Ledger) { l.Divert(Source{}, 10) }
	for name, c := range map[string]struct {
		before func(*Ledger)
		stored int64
		lost   bool
	}{
		"filtered":                 {filter, 10, false},
		"lost before filtered":     {filter, 9, true},
		"lost after filtered":      {resume, 19, true},
		"failed over":              {failOver, 10, false},
		"lost before the failover": {failOver, 9, true},
		"all failed over":          {func(l *Ledger) { l.Divert(Source{}, 0) }, 0, false},
	} {
		keeper := &savedNote{note: Note{Sent: 1024, Site: Site{Broker: "core", Boot: 1}}}
		l := NewLedger(LedgerOptions{Keeper: keeper, Notes: []Note{keeper.note}})
		c.before(l)
		l.SavePositions()

		l = NewLedger(LedgerOptions{Keeper: keeper, Notes: []Note{keeper.note}})
		// The cursor has passed 20 messages, and the spool has deleted them.
		l.UseHistory(func(_ Source, from, to int64) (int64, bool) { return from, from < min(to, 20) })
		l.WithState(Source{}, func(s *State) {
			if lost := s.checkLoss(&Cursor{Next: c.stored, Boot: 2}); lost != c.lost {
				t.Errorf("%s: reports a loss: %t", name, lost)
			}
		})
	}
}

func TestMessagesThatFailedOverAreNotExpectedInAPlainQueue(t *testing.T) {
	position := Position{Destination: 1}
	keeper := &savedNote{note: Note{Sent: 1024, Offsets: position.Encode()}}
	l := NewLedger(LedgerOptions{Keeper: keeper, Notes: []Note{keeper.note}})
	l.Divert(Source{}, 10)
	l.SavePositions()

	l = NewLedger(LedgerOptions{Keeper: keeper, Notes: []Note{keeper.note}})
	var expected int64
	l.UseCount(func(_ Source, from, to int64, _ func(*message.Message) bool) int64 {
		expected = to - from
		return expected
	})
	l.WithState(Source{}, func(s *State) { s.recoverTail(func(*message.Message) bool { return true }) })
	if expected != 10 {
		t.Errorf("the queue must have %d messages, want 10", expected)
	}
}
