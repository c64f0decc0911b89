package lanes

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/streams"
)

// pipelined is a fake upstream that takes several batches of a source at once.
type pipelined struct {
	*far
	roundTrip   time.Duration
	unconfirmed bool

	// Guarded by far.mu.
	halted map[forward.Source]bool
	sent   int // messages, whether stored or not
}

type pendingFunc func() forward.Result

func (f pendingFunc) Wait() forward.Result { return f() }

// pipeline puts the site's upstream behind a link with a round trip time.
func (s *site) pipeline(roundTrip time.Duration) *pipelined {
	p := &pipelined{far: s.core, roundTrip: roundTrip, halted: map[forward.Source]bool{}}
	s.tune(func(u *Upstream) { u.Sender = p })
	return p
}

func (p *pipelined) Start(ctx context.Context, b forward.Batch) forward.Pending {
	var halted bool
	p.locked(func() { halted, p.sent = b.Continues && p.halted[b.Source], p.sent+len(b.Messages) })
	if halted {
		return forward.Result{Err: forward.ErrRestart}
	}
	b.Sending()
	accepted, takes, err := p.take(b)
	p.locked(func() { p.halted[b.Source] = err != nil })
	if errors.Is(err, errSilence) {
		takes, err = time.Second, fmt.Errorf("%w: %w", forward.ErrUnavailable, forward.ErrUnanswered)
	}
	due := time.Now().Add(takes + p.roundTrip)
	return pendingFunc(func() forward.Result {
		wake.Sleep(ctx, time.Until(due))
		if ctx.Err() != nil {
			return forward.Result{Err: ctx.Err()}
		}
		return forward.Result{Accepted: accepted, Unconfirmed: p.unconfirmed, Err: err}
	})
}

func TestWindowFillsALongLinkWithOneQueue(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T, s *site) {
		s.core.bandwidth = 4 << 20
		s.pipeline(200 * time.Millisecond)
		s.start()
		s.offline(func() { s.put("t", "", 100_000) })
		pass(time.Second)
		before := s.lane("t").Forwarded
		pass(2 * time.Second)
		capacity := int64(2 * s.core.bandwidth / bodyBytes) // a batch per round trip would carry a quarter of it
		within(t, "messages in 2 s", s.lane("t").Forwarded-before, capacity*9/10, capacity*11/10)
		s.drained()
		wantKeysInOrder(t, s.core.of("t"))
		want(t, "messages", s.core.seen().stored, 100_000)
	})
}

func TestWindowShrinksWithTheLinkSoThatLiveDataStaysFresh(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T, s *site) {
		s.core.bandwidth = 1 << 20
		s.pipeline(100 * time.Millisecond)
		s.start()
		s.offline(func() { s.put("bulk", "", 30_000) })
		pass(time.Second)
		s.core.locked(func() { s.core.bandwidth = 64 << 10 })
		pass(20 * time.Second)
		for range 20 {
			s.put("live", "", 1)
			pass(500 * time.Millisecond)
		}
		pass(time.Second)
		want(t, "the backlog has lasted", s.lane("bulk").Backlog > 0, true)
		want(t, "live messages", len(s.core.of("live")), 20)
		within(t, "their age", oldest(s.core.of("live")), 0, time.Second)
	})
}

func TestATrickleSharesRequestsOnALongLink(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.pipeline(200 * time.Millisecond)
		s.start()
		for range 200 {
			s.put("t", "", 1)
			pass(10 * time.Millisecond)
		}
		s.drained()
		within(t, "batches in 2 s", s.core.seen().attempts, 1, 12)
	})
}

func TestRejectionsWasteLittleOfTheLink(t *testing.T) {
	fixture.Slow(t)
	for _, good := range []int{0, 9, 99} {
		simulate(t, func(t *testing.T, s *site) {
			const rejections = 60
			p := s.pipeline(200 * time.Millisecond)
			s.start()
			s.offline(func() {
				for range rejections {
					s.put("t", "", 1, "bad", "1")
					s.put("t", "", good)
				}
				s.core.behave(picky)
				p.locked(func() { p.sent = 0 })
				s.drained()
			})
			want(t, "parked, forwarded", [2]int64{s.lane("t").Parked, s.lane("t").Forwarded}, [2]int64{rejections, int64(rejections * good)})
			p.locked(func() { within(t, "messages sent", p.sent, 1, 4*rejections*(good+1)) })
		})
	}
}

func TestBlockedKeyKeepsItsOrderBehindBatchesInFlight(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.policies["t"] = streams.Policy{Poison: streams.BlockKey}
		s.pipeline(200 * time.Millisecond)
		s.core.behave(picky)
		s.start()
		s.put("t", "a", 300)
		s.put("t", "a", 1, "bad", "1")
		s.put("t", "b", 300)
		s.put("t", "a", 20)
		s.drained()
		want(t, "a, b", [2]int{len(s.core.of("t", "a")), len(s.core.of("t", "b"))}, [2]int{300, 300})
		want(t, "held", s.lane("t").Held, 20)
	})
}

func TestUnconfirmedMessagesAreForwardedButNotAcknowledged(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.pipeline(0).unconfirmed = true
		s.start()
		s.put("t", "", 5)
		s.drained()
		want(t, "forwarded, acknowledged", [2]int64{s.lane("t").Forwarded, s.acked}, [2]int64{5, 0})
	})
}

func TestIdleAndWaitingQueuesHaveNoGoroutine(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start()
		before := runtime.NumGoroutine()
		s.offline(func() {
			for i := range 300 {
				s.put(fmt.Sprint("t", i), "", 1)
				pass(time.Millisecond) // the outage is known only once an attempt has failed
			}
			within(t, "goroutines during an outage", runtime.NumGoroutine(), 0, before+10)
		})
		s.drained()
		within(t, "goroutines afterwards", runtime.NumGoroutine(), 0, before+10)
	})
}

func TestForwardingResumesWithin30SecondsOfAnyOutage(t *testing.T) {
	fixture.Slow(t)
	for name, outage := range map[string]behaviour{"refused": refusing, "silent": silent} {
		simulate(t, func(t *testing.T, s *site) {
			s.pipeline(0)
			s.tune(func(u *Upstream) { u.Backoff.Random = func() float64 { return 0.999 } })
			s.start()
			for round := range 20 {
				s.core.behave(outage)
				s.put("t", "", 1)
				pass(5*time.Minute + time.Duration(round)*time.Second)
				s.core.behave(nil)
				pass(17 * time.Second) // which leaves a real sender one timeout
				want(t, name, s.core.seen().stored, round+1)
			}
		})
	}
}

// tracing is an upstream that has the trace topic.
type tracing struct{ *far }

func (t tracing) Features() forward.Features { return forward.Features{Queues: t.Queues} }

func (tracing) Queues(context.Context, string) (int, error) { return 1, nil }

func TestTracesGoOnlyToUpstreamsThatHaveTheTopic(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		other := s.add("other")
		s.tune(func(u *Upstream) { u.Sender = tracing{s.core} })
		s.settings.Rules = []lanerule.Rule{{Topics: []string{"t"}, Upstream: "core", Rename: "x-{topic}"}, {Topics: []string{"*"}, Upstream: "other"}}
		s.start()
		s.put(message.TopicTrace, "", 3)
		s.drained()
		want(t, "traces", [2]int{len(s.core.of(message.TopicTrace)), other.seen().attempts}, [2]int{3, 0})
		want(t, "a failure", slices.ContainsFunc(s.Status().Lanes, func(l LaneStatus) bool { return l.State.worse(Unverified) }), false)
	})
}

// denyingTraces is an upstream whose rules deny the trace topic: its route, or only sends to it.
type denyingTraces struct {
	*far
	route bool
}

var errTracesDenied = protocol.Errorf(protocol.NoPermission, "User:edge has no permission to access Topic:%s", message.TopicTrace)

func (d denyingTraces) Features() forward.Features { return forward.Features{Queues: d.Queues} }

func (d denyingTraces) Queues(context.Context, string) (int, error) {
	if d.route {
		return 0, errTracesDenied
	}
	return 1, nil
}

func TestDeniedTracesCountAsFiltered(t *testing.T) {
	for _, route := range []bool{true, false} {
		simulate(t, func(t *testing.T, s *site) {
			s.core.behave(func(forward.Batch) (int, int, error) { return 0, 0, errTracesDenied })
			s.tune(func(u *Upstream) { u.Sender = denyingTraces{s.core, route} })
			s.start()
			s.put(message.TopicTrace, "", 3)
			s.drained()
			want(t, "a failure", slices.ContainsFunc(s.Status().Lanes, func(l LaneStatus) bool { return l.State.worse(Unverified) }), false)
		})
	}
}

func TestPipelinedRandomFaultsAndPowerCutsLoseAndReorderNothing(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				for _, order := range orders {
					s.policies[string(order)] = streams.Policy{Order: order}
				}
				s.pipeline(time.Duration(100+100*seed) * time.Millisecond)
				s.limit(Profile{Rate: 20_000})
				s.tune(func(u *Upstream) { u.Backoff.Max = time.Second })
				s.fragile()
				s.start()
				keys := s.torment(seed)
				s.core.behave(nil)
				s.drained()
				for _, order := range orders {
					s.wantComplete(order, keys)
				}
			})
		})
	}
}

// flakyRoutes is a pipelined upstream whose second lookup of a topic fails.
type flakyRoutes struct {
	*pipelined
	lookups atomic.Int32
}

func (f *flakyRoutes) Features() forward.Features { return forward.Features{Queues: f.Queues} }

func (f *flakyRoutes) Queues(context.Context, string) (int, error) {
	if f.lookups.Add(1) == 2 {
		return 0, errRefused
	}
	return 1, nil
}

func TestAFailedLookupOfTheTraceTopicLosesNoTrace(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		sender := &flakyRoutes{pipelined: s.pipeline(200 * time.Millisecond)}
		s.tune(func(u *Upstream) { u.Sender = sender })
		s.start()
		s.put(message.TopicTrace, "", 200)
		s.drained()
		want(t, "traces", s.core.seen().stored, 200)
	})
}

func TestABusyPreferredUpstreamDoesNotHoldUpItsFailover(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		spare := s.add("spare")
		s.settings.Rules[0].Failover = []string{"spare"}
		s.core.behave(refusing)
		s.start()
		s.put("t", "", 1)
		pass(time.Minute)
		s.core.behave(askingForAPause)
		for range 30 {
			s.put("t", "", 1)
			pass(10 * time.Second)
		}
		want(t, "messages at the failover upstream", spare.seen().stored, 31)
	})
}

func TestARejectionDoesNotThrottleAFilteredLaneForLong(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.settings.Rules[0].Filter = "k = 'wanted'"
		s.pipeline(200 * time.Millisecond)
		s.core.behave(picky)
		s.start()
		s.put("t", "wanted", 1, "bad", "1")
		for range 50 {
			s.put("t", "other", 99)
			s.put("t", "wanted", 1)
		}
		pass(3 * time.Second)
		want(t, "messages", s.core.seen().stored, 50)
	})
}

func TestACleanStopWaitsForAcknowledgements(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.pipeline(time.Second)
		s.start()
		s.put("t", "", 100)
		s.stop()
		s.start()
		s.drained()
		s.core.wantSent(100)
	})
}

func TestAReplacedSenderGetsTimeForItsAcknowledgements(t *testing.T) {
	for _, c := range []struct {
		name            string
		roundTrip, wait time.Duration
		duplicates      bool
	}{
		{"healthy", time.Second, time.Second, false},
		{"silent", time.Hour, drainPeriod, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				s.pipeline(c.roundTrip)
				s.start()
				s.put("t", "", 5000)
				next, began := s.add("core"), time.Now()
				s.reload()
				within(t, "time of the reload", time.Since(began), c.wait/2, c.wait+500*time.Millisecond)
				s.drained()
				old := s.core.seen().stored
				within(t, "messages at the old upstream", old, 1, 4999)
				if c.duplicates {
					old = 0
				}
				want(t, "messages at the new upstream", next.seen().stored, 5000-old)
			})
		})
	}
}

func TestASenderThatIsDownIsReplacedAtOnce(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.core.behave(refusing)
		s.start()
		s.put("t", "", 5)
		pass(time.Minute)
		s.core.behave(silent)
		s.plan.Load().schedulers["core"].retryNow()
		pass(time.Millisecond)
		want(t, "a probe is in flight", s.plan.Load().schedulers["core"].idle(), false)
		next, began := s.add("core"), time.Now()
		s.reload()
		want(t, "time of the reload", time.Since(began), 0)
		s.drained()
		want(t, "messages", next.seen().stored, 5)
	})
}
