package lanes

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

// pooled is an upstream whose connections each carry their batches in turn, at the true size of the bodies. Like an HTTP
// server, it keeps a batch until the response.
type pooled struct {
	*far
	perSecond int // bytes of each connection
	shrinks   int // factor

	// Guarded by far.mu.
	freeAt           [1 + forward.MaxLarge]time.Time
	bytes            uint64
	apart, mostApart int
	large            []string // topics, in the order of their start
	failLarge        int      // attempts
}

// withPool gives the site a pooled upstream, an alarm of a high priority, and pictures of a low one.
func withPool(t *testing.T, perSecond int, f func(t *testing.T, s *site, p *pooled)) {
	simulate(t, func(t *testing.T, s *site) {
		p := &pooled{far: s.core, perSecond: perSecond, shrinks: 1}
		s.tune(func(u *Upstream) { u.Sender = p })
		s.segment = 32 << 20
		s.policies = map[string]streams.Policy{"alarm": {Priority: 10}, "snapshot": {Priority: 5}, "a": {Priority: -10}, "b": {Priority: -10}, "c": {Priority: -10}}
		f(t, s, p)
	})
}

func (p *pooled) Features() forward.Features {
	return forward.Features{LargeApart: true, BodyBytes: p.bodyBytes}
}

func (p *pooled) bodyBytes(m *message.Message, _ forward.Compression) int {
	return len(m.Body) / p.shrinks
}

func (p *pooled) Stats() (s forward.Stats) {
	p.locked(func() { s.WireBytes = p.bytes })
	return s
}

func (p *pooled) Start(ctx context.Context, b forward.Batch) forward.Pending {
	b.Sending()
	bytes, apart := 0, min(b.Apart, 1)
	for i := range b.Messages {
		bytes += p.bodyBytes(&b.Messages[i], b.Compression)
	}
	var due time.Time
	var fails bool
	p.locked(func() {
		if fails = apart > 0 && p.failLarge > 0; fails {
			p.failLarge--
			return
		}
		due = later(p.freeAt[b.Apart], time.Now()).Add(time.Duration(bytes) * time.Second / time.Duration(p.perSecond))
		p.freeAt[b.Apart], p.bytes, p.apart = due, p.bytes+uint64(bytes), p.apart+apart
		p.mostApart = max(p.mostApart, p.apart)
		if apart > 0 {
			p.large = append(p.large, b.Topic)
		}
	})
	if fails {
		return forward.Result{Err: errRefused}
	}
	defer p.locked(func() { p.apart -= apart })
	if !wake.Sleep(ctx, time.Until(due)+20*time.Millisecond) {
		return forward.Result{Err: ctx.Err()}
	}
	accepted, _, err := p.take(b)
	return forward.Result{Accepted: accepted, Err: err}
}

// largeOnes returns the topics of the messages that have gone apart, and how many did so at once.
func (p *pooled) largeOnes() (topics string, atOnce int) {
	p.locked(func() { topics, atOnce = strings.Join(p.large, " "), p.mostApart })
	return topics, atOnce
}

// wantPromptAlarms sends an alarm every other second.
func (s *site) wantPromptAlarms(n int) {
	s.t.Helper()
	for range n {
		before := len(s.core.of("alarm"))
		s.put("alarm", "", 1)
		pass(2 * time.Second)
		want(s.t, "alarms that have arrived", len(s.core.of("alarm")), before+1)
	}
}

func (s *site) problems() health.List { return slices.Concat(s.Status().Problems(), s.Problems()) }

func TestLargeMessagesTakeTurnsAndLetAlarmsPass(t *testing.T) {
	withPool(t, 400_000, func(t *testing.T, s *site, p *pooled) {
		const size = maxBufferedBytes - 1000
		s.start()
		for _, topic := range []string{"a", "b", "c"} {
			s.putSized(topic, size, size, 1)
			pass(time.Second)
		}
		s.wantPromptAlarms(55)
		s.drained()
		topics, atOnce := p.largeOnes()
		want(t, "turns", topics, "a b c a b c")
		want(t, "large messages at once", atOnce, 1)
		want(t, "messages of a queue", len(s.core.of("a")), 3)
		want(t, "problems", len(s.problems()), 0)
	})
}

func TestALargeMessageDoesNotWaitForOneOfALowerPriority(t *testing.T) {
	for name, limit := range map[string]Profile{"slow link": {}, "rate": {Rate: 64_000}} {
		t.Run(name, func(t *testing.T) {
			withPool(t, 64_000+int(limit.Rate)*1000, func(t *testing.T, s *site, _ *pooled) {
				s.limit(limit)
				s.tune(func(u *Upstream) { u.FreshShare = 0 })
				s.start()
				s.putSized("a", 2_500_000, 2_500_000)
				pass(time.Second)
				s.putSized("snapshot", 200_000, 200_000)
				s.wantPromptAlarms(4)
				want(t, "snapshots", len(s.core.of("snapshot")), 2)
			})
		})
	}
}

func TestLargeMessagesKeepToTheRate(t *testing.T) {
	withPool(t, 1<<30, func(t *testing.T, s *site, p *pooled) {
		const rate, size = 10_000, 50_000
		s.limit(Profile{Rate: rate})
		s.start()
		s.putSized("a", slices.Repeat([]int{size}, 20)...)
		s.putSized("b", size, size, size, size, size, size, size, size)
		s.put("c", "", 2000)
		s.wantPromptAlarms(30)
		within(t, "bytes in a minute", int(p.Stats().WireBytes), 55*rate, 62*rate+size)
	})
}

func TestALargeProbeLetsAlarmsPass(t *testing.T) {
	withPool(t, 64_000, func(t *testing.T, s *site, p *pooled) {
		p.failLarge = 1
		s.start()
		s.putSized("a", 2_500_000)
		pass(10 * time.Second)
		want(t, "in an outage", s.plan.Load().schedulers["core"].down(), true)
		s.wantPromptAlarms(3)
	})
}

func TestLargeMessagesReturnToTheWindowOfAFastLink(t *testing.T) {
	withPool(t, 100<<20, func(t *testing.T, s *site, p *pooled) {
		s.start()
		s.putSized("a", slices.Repeat([]int{100_000}, 20)...)
		s.drained()
		topics, _ := p.largeOnes()
		want(t, "messages that have gone apart", topics, "a")
	})
}

func TestAMessageThatNoBudgetCanPayIsReported(t *testing.T) {
	for name, remedy := range map[string]func(*site){
		"skip": func(s *site) {
			_, err := s.Skip(s.t.Context(), SkipOrder{Upstream: "core", Topic: "t", Offset: new(int64(1))})
			s.must(err)
			letter := []message.Message{{Topic: "t", Body: make([]byte, 3_000_000)}}
			if n, err := s.Resend(s.t.Context(), "core", letter, deadletters.FirstAttempt); n != 0 || !strings.Contains(fmt.Sprint(err), "daily budget") {
				s.t.Errorf("the replay has sent %d letters: %v", n, err)
			}
		},
		"higher budget": func(s *site) { s.limit(Profile{DailyBudget: 4 << 20}); s.reload() },
		"expiry":        func(s *site) { s.locked(func() { s.floor = 2 }); pass(maxHoldPoll) },
	} {
		t.Run(name, func(t *testing.T) {
			withPool(t, 1<<30, func(t *testing.T, s *site, p *pooled) {
				s.limit(Profile{DailyBudget: 1 << 20})
				s.start()
				s.putSized("t", 1, 3_000_000, 1)
				s.wantPromptAlarms(2)
				pass(2 * time.Hour)
				within(t, "bytes", int(p.Stats().WireBytes), 0, 1000)
				found := s.problems()
				if len(found) != 1 || found[0].Code != messageOverBudget.Code || found[0].Command != "sluice upstream skip core --topic t --queue 0 --offset 1" {
					t.Fatalf("problems: %v", found)
				}
				remedy(s)
				pass(time.Second)
				want(t, "backlog", s.lane("t").Backlog, 0)
				want(t, "problems afterwards", len(s.problems()), 0)
			})
		})
	}
}

func TestAMessageWaitsQuietlyForTheNextDaysBudget(t *testing.T) {
	withPool(t, 1<<30, func(t *testing.T, s *site, p *pooled) {
		reads := 0
		s.reading = func(read reader) reader {
			return func(q *spool.Queue, from int64, limit spool.Limit, f spool.Filter, into *spool.Records) spool.ReadResult {
				if q.Topic() == "a" {
					s.locked(func() { reads++ })
				}
				return read(q, from, limit, f, into)
			}
		}
		s.limit(Profile{DailyBudget: 1_000_000})
		s.start()
		s.putSized("a", 600_000, 600_000)
		s.put("b", "", 6000)
		pass(day - time.Minute)
		want(t, "large messages on the first day", len(s.core.of("a")), 1)
		want(t, "state", s.lane("a").State, Throttled)
		want(t, "a false alarm", s.problems().Has(messageOverBudget), false)
		within(t, "bytes", int(p.Stats().WireBytes), 980_000, 988_000)
		s.locked(func() { within(t, "reads", reads, 2, 30) })
		pass(2 * time.Minute)
		want(t, "large messages on the next day", len(s.core.of("a")), 2)
	})
}

func TestAMessageThatOthersLeaveNoBudgetIsReportedAfterADay(t *testing.T) {
	withPool(t, 1<<30, func(t *testing.T, s *site, _ *pooled) {
		s.limit(Profile{DailyBudget: 100_000})
		s.start()
		s.putSized("a", 90_000)
		s.put("b", "", 2000)
		pass(day + 2*time.Hour)
		want(t, "reported", s.problems().Has(messageOverBudget), true)
	})
}

func TestOnlyWhatIsSentNeedsTheBudget(t *testing.T) {
	for name, arrange := range map[string]func(*site, *pooled){
		"compressed": func(_ *site, p *pooled) { p.shrinks = 10 },
		"filtered":   func(s *site, _ *pooled) { s.settings.Rules[0].Filter = "k = 'x'" },
	} {
		t.Run(name, func(t *testing.T) {
			withPool(t, 1<<30, func(t *testing.T, s *site, p *pooled) {
				arrange(s, p)
				s.limit(Profile{DailyBudget: 1 << 20})
				s.start()
				s.putSized("a", 3_000_000)
				pass(time.Second)
				want(t, "backlog", s.lane("a").Backlog, 0)
			})
		})
	}
}

func TestALongUploadIsChargedOnce(t *testing.T) {
	withPool(t, 10_000, func(t *testing.T, s *site, p *pooled) {
		s.limit(Profile{DailyBudget: 1_000_000})
		s.start()
		s.putSized("a", 600_000)
		for range 2 {
			s.wantPromptAlarms(20)
			within(t, "used budget", s.Status().Upstreams[0].UsedToday, 600_000, 610_000)
		}
		want(t, "used budget in the end", s.Status().Upstreams[0].UsedToday, int64(p.Stats().WireBytes))
	})
}

func TestPrioritiesBelowZeroLeaveTheReserveOfEachHour(t *testing.T) {
	for _, size := range []int{bodyBytes, 16 << 10} {
		for _, hour := range []int{0, 23} {
			withPool(t, 1<<30, func(t *testing.T, s *site, p *pooled) {
				const budget = 240_000
				s.limit(Profile{DailyBudget: budget})
				s.start()
				pass(time.Duration(hour) * time.Hour)
				for range budget / size / 4 { // each looks like live data
					s.putSized("a", size, size, size, size, size)
					pass(time.Second)
				}
				allowed := budget - (24-hour)*3000
				within(t, "bytes", int(p.Stats().WireBytes), allowed-2*size, allowed+bodyBytes)
				s.wantPromptAlarms(5)
			})
		}
	}
}
