package streams

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/spool/segment"
)

func TestOutageLeavesFewRecordsThatComeInOrder(t *testing.T) {
	bubble(t, with(Policy{MaxMessages: 3, WhenFull: DropOldest}), func(t *testing.T, s *site) {
		for range 30 {
			s.put("t", 2, 1)
			pass(10 * time.Second)
		}
		if got := s.Status(); len(s.published()) != 1 || got.Gaps != 2 || got.GapsWaiting != 1 {
			t.Fatalf("status %+v", got)
		}
		s.forward("core", GapTopic, 1)
		pass(2 * time.Second)
		g := s.published()
		if len(g) != 2 || g[0].Number != 1 || g[1].Number != 2 || g[0].To != g[1].From || g[0].Count+g[1].Count != 57 {
			t.Errorf("records %+v", g)
		}
	})
}

func TestOpenGapsAreBoundedAndKeepTheirCounts(t *testing.T) {
	b, sum := new(book).clone(), int64(0)
	for i := range 2 * maxOpenGaps {
		b.add(Gap{Stream: "s", Topic: "t", Queue: int32(i), To: 2, Count: 2, Cause: Expired})
	}
	for _, g := range b.Gaps {
		sum += g.Count
	}
	if len(b.Gaps) != maxOpenGaps+1 || sum != 4*maxOpenGaps {
		t.Errorf("%d gaps of %d messages", len(b.Gaps), sum)
	}
	if b.condense(); len(b.Gaps) != 1 || b.Gaps[0].Count != sum || b.Lost["s"][Expired].Messages != sum {
		t.Errorf("condensed to %+v", b.Gaps)
	}
}

func TestGapSaysWhatArrivedAllTheSame(t *testing.T) {
	bubble(t, with(Policy{MaxMessages: 10, WhenFull: DropOldest}), func(t *testing.T, s *site) {
		s.put("t", 10, 1)
		s.Acknowledged("core", s.queue("t"), 7, 10) // live data that overtook
		s.put("t", 8, 1)
		pass(5 * time.Second)
		s.Acknowledged("core", s.queue("t"), 0, 3) // a batch that was under way
		pass(2 * time.Second)
		if g := s.published(); len(g) != 1 || g[0].Count != 8 || g[0].Arrived != 4 || s.stream("s").Lost[Overflowed].Arrived != 4 {
			t.Errorf("records %+v", g)
		}
	})
}

func TestEachReaderHasItsGapAndSumsCountOnce(t *testing.T) {
	u := with(Policy{MaxMessages: 5, WhenFull: DropOldest, RetainFor: []string{"g"}})
	u.readers = []string{"a", "b"}
	bubble(t, u, func(t *testing.T, s *site) {
		s.put("t", 5, 1)
		s.forward("a", "t", 5)
		s.forward("b", "t", 2)
		s.cursor("b/live", "t").Advance(3)
		s.put("t", 4, 1)
		pass(2 * time.Second)
		s.wantGaps("t 0-4 overflow g", "t 2-4 overflow b")
		if got := s.stream("s").Lost[Overflowed].Messages; got != 4 {
			t.Errorf("%d are lost", got)
		}
	})
}

func TestLossThatIsFoundTwiceCountsOnce(t *testing.T) {
	bubble(t, with(Policy{MaxMessages: 5, WhenFull: DropOldest}), func(t *testing.T, s *site) {
		s.put("t", 7, 1)
		pass(2 * time.Second)
		for _, to := range []int64{2, 4, 4} {
			must(t, s.Lost(t.Context(), Gap{Topic: "t", To: to, Cause: Damaged, Upstream: "core"}))
		}
		s.wantGaps("t 0-2 overflow core", "t 2-4 damaged core")
		if saved, err := ReadGaps(s.o.Dir); err != nil || saved.Lost["s"][Damaged].Messages != 2 {
			t.Errorf("the file has %+v, %v", saved, err)
		}
	})
}

func TestDamageOfWhatAGroupWaitsForIsAGap(t *testing.T) {
	bubble(t, with(Policy{RetainFor: []string{"g"}}), func(t *testing.T, s *site) {
		s.put("t", 3, 1000)
		f, err := os.OpenFile(filepath.Join(s.o.Dir, "commitlog", segment.FileName(0)), os.O_WRONLY, 0)
		must(t, err)
		_, err = f.WriteAt([]byte("rot"), 1800)
		must(t, errors.Join(err, f.Close()))
		s.read("t", 0)
		pass(5 * time.Second)
		s.wantGaps("t 1-2 damaged g")
		if g := s.restart().Gaps().Gaps[0]; g.Count != 1 {
			t.Errorf("after a start: %+v", g)
		}
	})
}

func TestDamagedLedgerCostsNoMessage(t *testing.T) {
	bubble(t, with(Policy{TTL: time.Hour}), func(t *testing.T, s *site) {
		s.put("t", 3, 1)
		s.stop()
		for _, name := range []string{ledgerFile, ledgerFile + ".bak", timelineFile, timelineFile + ".bak"} {
			must(t, os.WriteFile(filepath.Join(s.o.Dir, name), []byte("{"), 0o600))
		}
		s.restart().holds("s", 3)
	})
}

func TestAccountsSurviveDeletionsAndChangesUnderSends(t *testing.T) {
	bubble(t, with(Policy{}), func(t *testing.T, s *site) {
		var senders sync.WaitGroup
		for i := range 4 {
			senders.Go(func() {
				for range 40 {
					if _, err := s.offer("t", 2, 10*i+1); err != nil {
						t.Error(err)
					}
				}
			})
		}
		for range 4 {
			s.Apply(Settings{Removed: map[string]Disposal{"s": Transfer}})
			s.Apply(s.setup.Settings)
			must(t, s.DeleteTopic("t", func() error { return s.spool.DeleteTopic("t") }))
		}
		senders.Wait()
		s.put("t", 1, 1)
		for range 2 {
			bodies, bytes := s.read("t", 0)
			if got := s.stream("s"); got.Messages != int64(len(bodies)) || got.Bytes != bytes || got.Messages+got.Lost[Deleted].Messages != 321 {
				t.Fatalf("status %+v, and the spool has %d messages of %d bytes", got, len(bodies), bytes)
			}
			s.holds(DefaultStream, 0)
			s = s.restart()
		}
	})
}

func TestSupersededMessagesTakeOneRecordAnHour(t *testing.T) {
	bubble(t, with(Policy{Order: LatestWins}), func(t *testing.T, s *site) {
		for minute := range int64(70) {
			must(t, s.Lost(t.Context(), Gap{Topic: "t", From: 10 * minute, To: 10*minute + 9, Cause: Superseded, Upstream: "core"}))
			if waiting := s.Status().GapsWaiting; minute < 60 && waiting > 0 {
				t.Fatalf("%d records wait in minute %d, which would hold up a drain", waiting, minute)
			}
			switch minute {
			case 20:
				s = s.restart()
			case 30:
				must(t, s.Lost(t.Context(), Gap{Topic: "t-2", To: 1, Cause: Damaged, Upstream: "core"}))
			case 40:
				if g := s.published(); len(g) != 1 || g[0].Cause != Damaged || g[0].Number != 1 {
					t.Fatalf("records %+v", g)
				}
				s.forward("core", GapTopic, 1)
			}
			pass(time.Minute + time.Second)
		}
		if g := s.published(); len(g) != 2 || g[1].Cause != Superseded || g[1].Number != 2 || g[1].Count != 61*9 {
			t.Errorf("records %+v", g)
		}
	})
}

func TestGrowthOfASupersededGapIsSavedSeldom(t *testing.T) {
	bubble(t, with(Policy{Order: LatestWins}), func(t *testing.T, s *site) {
		saved := func() int64 {
			gaps, err := ReadGaps(s.o.Dir)
			must(t, err)
			return gaps.Lost["s"][Superseded].Messages
		}
		for minute, want := range []int64{1, 1, 1, 1, 1, 6, 6} {
			must(t, s.Lost(t.Context(), Gap{Topic: "t", From: int64(minute), To: int64(minute + 1), Cause: Superseded, Upstream: "core"}))
			pass(time.Minute)
			if got := saved(); got != want || s.LostTo(Superseded) != int64(minute+1) {
				t.Errorf("minute %d: %d are saved and %d counted, want %d saved", minute, got, s.LostTo(Superseded), want)
			}
		}
		s.stop()
		if got := saved(); got != 7 {
			t.Errorf("%d are saved after the stop", got)
		}
	})
}

func TestSupersededMessagesDisplaceNoLoss(t *testing.T) {
	b := new(book).clone()
	b.add(Gap{Stream: "s", Topic: "t", To: 2, Count: 2, Cause: Expired})
	for i := range maxOpenGaps {
		b.add(Gap{Stream: "s", Topic: "t", Queue: int32(i), To: 2, Count: 2, Cause: Superseded})
	}
	b.add(Gap{Stream: "s", Topic: "t", From: 2, To: 4, Count: 2, Cause: Damaged})
	if len(b.Gaps) != maxOpenSuperseded+2 {
		t.Errorf("%d gaps are open", len(b.Gaps))
	}
	for i := range b.Gaps {
		b.Published++
		b.Gaps[i].Number = b.Published
	}
	b.forget(2)
	if len(b.Gaps) != 2 || b.Gaps[0].Cause != Expired || b.Gaps[1].To != 4 {
		t.Errorf("kept %+v", b.Gaps)
	}
}

func TestReportSaysThatItLacksRecords(t *testing.T) {
	b := book{Numbered: 3, Published: 2, Gaps: []Gap{{Number: 1}, {Number: 2}, {Number: 3}, {}}}
	for _, keep := range []int{2, 1} {
		if b.forget(keep); b.report().Truncated != (keep < 2) {
			t.Errorf("with %d of 2 published records: %+v", keep, b.report())
		}
	}
}
