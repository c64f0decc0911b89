package streams

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestSkipsAreSummedAndSavedAtABoundedRate(t *testing.T) {
	bubble(t, with(Policy{}), func(t *testing.T, s *site) {
		lost := func() Loss {
			saved, err := ReadGaps(s.setup.store.Dir)
			must(t, err)
			return saved.Lost["s"]["buffer-full"]
		}
		skip := InputSkip{Topic: "t", Cause: "buffer-full", Messages: 1, Bytes: 10}
		s.Skipped("syslog", skip)
		pass(100 * time.Millisecond)
		if got := lost(); got != (Loss{Messages: 1, Bytes: 10}) {
			t.Fatalf("first skip saved as %+v", got)
		}
		for range 1000 {
			s.Skipped("syslog", skip)
			pass(time.Millisecond)
		}
		if got := lost(); got.Messages != 1 {
			t.Fatalf("%d skips saved before the interval has passed", got.Messages)
		}
		pass(saveSkipsEvery)
		if got := lost(); got != (Loss{Messages: 1001, Bytes: 10010}) {
			t.Fatalf("skips saved as %+v", got)
		}
	})
}

func TestSavedSkipIsPublishedAfterARestart(t *testing.T) {
	u := with(Policy{})
	u.paused = true
	bubble(t, u, func(t *testing.T, s *site) {
		s.Skipped("tail", InputSkip{Topic: "t", Source: "/var/log/app.log", Cause: "file-vanished", Bytes: 70})
		must(t, s.SaveSkipped(t.Context()))
		s.setup.paused = false
		s = s.restart()
		pass(2 * publishPatience)
		report := s.Gaps()
		if len(report.Gaps) != 1 || report.Published != 1 || s.queue(GapTopic).Max() != 1 {
			t.Fatalf("got %+v, want one published gap", report)
		}
		if g := report.Gaps[0]; g.Input != "tail" || g.Source != "/var/log/app.log" || g.Stream != "s" || g.Bytes != 70 || g.Cause != "file-vanished" {
			t.Fatalf("got %+v", g)
		}
	})
}

func TestSkipsOfManySourcesKeepTheirCountsInFewGaps(t *testing.T) {
	u := with(Policy{})
	u.paused = true
	bubble(t, u, func(t *testing.T, s *site) {
		const sources = 4 * maxOpenGaps
		for i := range sources {
			s.Skipped("mqtt", InputSkip{Topic: "t", Source: fmt.Sprint(strings.Repeat("ä\xff", 400), i), Cause: "not-stored", Messages: 1})
			if i%100 == 0 {
				must(t, s.SaveSkipped(t.Context()))
			}
		}
		must(t, s.SaveSkipped(t.Context()))
		gaps, total := s.Gaps().Gaps, int64(0)
		for _, g := range gaps {
			if total += g.Count; len(g.Source) > maxSkipSource || !utf8.ValidString(g.Source) {
				t.Fatalf("source %q", g.Source)
			}
		}
		if total != sources || len(gaps) > maxOpenSkips+2 {
			t.Fatalf("%d messages in %d gaps, want %d in at most %d", total, len(gaps), sources, maxOpenSkips+2)
		}
	})
}

func TestStartReportsOnceAnInputThatWasBuffering(t *testing.T) {
	fixture.Slow(t)
	for _, buffering := range []bool{true, false} {
		bubble(t, with(Policy{}), func(t *testing.T, s *site) {
			s.SetBuffering("syslog", "t", true)
			pass(time.Second)
			s.SetBuffering("syslog", "t", buffering)
			pass(2 * saveSkipsEvery)
			if gaps := s.Gaps().Gaps; len(gaps) > 0 {
				t.Fatalf("gaps before the restart: %+v", gaps)
			}
			gaps := s.restart().restart().Gaps().Gaps
			if !buffering && len(gaps) == 0 {
				return
			}
			if !buffering || len(gaps) != 1 || gaps[0].Cause != causeCrashed || gaps[0].Input != "syslog" || gaps[0].Topic != "t" || gaps[0].Stream != "s" {
				t.Errorf("buffering %v: gaps %+v", buffering, gaps)
			}
		})
	}
}
