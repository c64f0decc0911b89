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

// The note is from before a crash, and lacks that another broker has acknowledged the messages from 26 to 49.
func TestMessagesThatWentElsewhereAreNoLossAfterAReturn(t *testing.T) {
	for passed, wantLoss := range map[int64]bool{49: false, 50: true} {
		keeper := &savedNote{note: Note{Acked: 26, Sent: 1024, Site: Site{Broker: "west", Store: "w"}}}
		l := NewLedger(LedgerOptions{Keeper: keeper, Notes: []Note{keeper.note}})
		l.WithState(Source{}, func(s *State) {
			transfer := &Transfer{State: s, core: &Core{ledger: l}, slots: []Slot{{Offset: 49}}}
			transfer.Resume(Site{Broker: "east"}, &Cursor{Store: "e", Next: 24, Boot: 1})
			s.save(1024)
		})

		l = NewLedger(LedgerOptions{Keeper: keeper, Notes: []Note{keeper.note}})
		l.UseHistory(func(_ Source, from, to int64) (int64, bool) { return from, from < min(to, passed) })
		l.WithState(Source{}, func(s *State) {
			lost := s.checkLoss(&Cursor{Store: "e", Next: 24, Boot: 2})
			if lost != wantLoss {
				t.Errorf("with the cursor at %d, reports a loss: %t", passed, lost)
			}
		})
	}
}

func TestLossBelowDroppedMessagesIsFoundAfterACrash(t *testing.T) {
	keeper := &savedNote{note: Note{Sent: 1024, Landed: 25, Site: Site{Broker: "core", Boot: 1}}}
	l := NewLedger(LedgerOptions{Keeper: keeper, Notes: []Note{keeper.note}})
	l.WithState(Source{}, func(s *State) { s.Landed = 54 })
	l.WithState(Source{}, func(*State) { // as during a request
		l.table.StageLanded("", 0)
		l.SavePositions()
	})

	for stored, wantLoss := range map[int64]bool{49: true, 54: false} {
		NewLedger(LedgerOptions{Notes: []Note{keeper.note}}).WithState(Source{}, func(s *State) {
			lost := s.checkLoss(&Cursor{Next: stored, Boot: 2})
			if lost != wantLoss {
				t.Errorf("with %d stored, reports a loss: %t", stored, lost)
			}
		})
	}
}

func TestLateRequestsAreReportedWhenTheReceiverChanges(t *testing.T) {
	for _, cause := range []Cause{CauseRerouted, CauseFailover} {
		l := NewLedger(LedgerOptions{Notes: []Note{{Acked: 10, Sent: 30}}})
		l.WithState(Source{}, func(s *State) {
			s.endDoubt(15, Stamp{})
			s.ReportDuplicates(15, cause)
		})
		ranges := l.withRanges(Stats{}).Ranges
		if len(ranges) != 1 || ranges[0].From != 15 || ranges[0].To != 30 {
			t.Errorf("%s: reported %+v, want [15, 30)", cause, ranges)
		}
	}
}

func TestLossFromBeforeACursorIsAddedToTheCursorsOwn(t *testing.T) {
	l := NewLedger(LedgerOptions{Notes: []Note{{Acked: 180, Sent: 180, Landed: 180, Site: Site{Broker: "kafka", First: 172}}}})
	l.OnLoss(func(Source) {})
	l.WithState(Source{}, func(s *State) {
		s.checkLoss(&Cursor{})
		s.loseBehindCursor(145)
		if s.LostFrom != 145 || s.LostTo != 180 {
			t.Errorf("lost [%d, %d), want [145, 180)", s.LostFrom, s.LostTo)
		}
	})
}
