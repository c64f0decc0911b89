package lanes

import (
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/streams"
)

// growingText returns the causes and fixes of the backlogs that cannot catch up.
func (s *site) growingText() (text string) {
	for _, p := range s.Problems() {
		if p.Code == backlogGrowing.Code {
			text += p.Cause + ". " + p.Fix
		}
	}
	return text
}

// produceUntilGrowing stores n messages in each interval, until the time is over or the backlog is a problem.
func (s *site) produceUntilGrowing(n int, interval, limit time.Duration) string {
	for second := time.Duration(0); second < limit && s.growingText() == ""; second += time.Second {
		if second%interval == 0 {
			s.put("t", "k", n)
		}
		pass(time.Second)
	}
	return s.growingText()
}

func TestBacklogThatCannotCatchUpNamesItsLimit(t *testing.T) {
	fixture.Slow(t)
	narrow := func(s *site) { s.core.bandwidth = 10 * bodyBytes }
	for name, c := range map[string]struct {
		prepare         func(*site)
		interval, limit time.Duration
		fix             string
	}{
		"link":          {narrow, time.Second, 2 * time.Minute, "compression"},
		"once a minute": {narrow, time.Minute, 4 * time.Minute, "compression"},
		"rate":          {func(s *site) { s.limit(Profile{Rate: 10 * bodyBytes}) }, time.Second, 2 * time.Minute, "upstream's rate"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				c.prepare(s)
				s.start()
				pass(time.Second / 2) // or a sample would coincide with a send
				text := s.produceUntilGrowing(20*int(c.interval.Seconds()), c.interval, c.limit)
				if !strings.Contains(text, "20.0 messages a second come in") || !strings.Contains(text, c.fix) {
					t.Errorf("the problem is %q", text)
				}
				pass(70 * time.Second)
				want(t, "problem during the drain", s.growingText(), "")
			})
		})
	}
}

func TestBacklogThatHasLeftIsNoProblem(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.limit(Profile{Rate: 10 * bodyBytes})
		s.start()
		want(t, "has a problem", s.produceUntilGrowing(20, time.Second, 2*time.Minute) != "", true)
		s.limit(Profile{})
		s.reload()
		s.drained()
		want(t, "problem", s.growingText(), "")
	})
}

func TestBacklogThatWillCatchUpIsNoProblem(t *testing.T) {
	fixture.Slow(t)
	for name, event := range map[string]func(*site){
		"burst":                func(s *site) { s.put("t", "k", 3000) },
		"outage":               func(s *site) { s.core.behave(refusing) },
		"silence":              func(s *site) { s.core.behave(silent) },
		"drain of a priority":  func(s *site) { s.put("urgent", "k", 5000); s.put("t", "k", 200) },
		"linger":               func(s *site) { s.limit(Profile{Linger: 130 * time.Second}); s.reload() },
		"budget that is spent": func(s *site) { s.limit(Profile{DailyBudget: 10 * bodyBytes}); s.reload() },
		"burst during a drain": func(s *site) {
			s.put("t", "k", 2000)
			s.produceUntilGrowing(8, time.Second, 2*time.Minute)
			s.put("t", "k", 2000)
		},
		"drain after an outage": func(s *site) { s.offline(func() { s.produceUntilGrowing(8, time.Second, 3*time.Minute) }) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				s.core.bandwidth, s.policies["urgent"] = 10*bodyBytes, streams.Policy{Priority: 1}
				s.start()
				event(s)
				want(t, "problem", s.produceUntilGrowing(8, time.Second, 5*time.Minute), "")
			})
		})
	}
}

func TestBacklogThatLeavesBetweenSamplesIsNoProblem(t *testing.T) {
	fixture.Slow(t)
	for phase := range 5 {
		simulate(t, func(t *testing.T, s *site) {
			s.core.bandwidth = 10 * bodyBytes
			s.start()
			pass(time.Second/2 + time.Duration(phase)*trendInterval/5)
			want(t, "problem", s.produceUntilGrowing(260, 30*time.Second, 4*time.Minute), "")
		})
	}
}

func TestFrequentRefusalsAreNamedAsTheLimit(t *testing.T) {
	fixture.Slow(t)
	withWebhook(t, streams.Policy{}, func(t *testing.T, s *site, _ *refuser) {
		for second := 0; second < 200 && s.growingText() == ""; second++ {
			s.put("t", "good", 3)
			s.put("t", "bad", 1)
			pass(time.Second)
		}
		if !strings.Contains(s.growingText(), byRefusals.cause) {
			t.Errorf("the problem is %q", s.growingText())
		}
	})
}
