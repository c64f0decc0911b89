package lanes

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

// reportedAs returns the number of messages in the ranges with a cause.
func reportedAs(s *site, cause forward.Cause) (n int) {
	for _, r := range s.Status().Upstreams[0].Sender.Ranges {
		if r.Cause == cause {
			n += int(r.To - r.From)
		}
	}
	return n
}

func TestRefusalOfEverythingIsAnOutage(t *testing.T) {
	fixture.Slow(t)
	withEachRefuser(t, func(t *testing.T, s *site, r *refuser, style refusalStyle) {
		s.put("t", "good", 1)
		r.require(s, 5*time.Second, 1, 0)
		r.refuse(everything)
		s.put("t", "good", 600)
		r.require(s, 2*time.Minute, 1, 0)
		_, _, before := r.counts()
		within(t, "requests at first", before, 5, 110)
		r.require(s, 20*time.Minute, 1, 0)
		_, _, after := r.counts()
		within(t, "requests a minute", (after-before)/20, 2, 6)
		r.refuse(nil)
		pass(25 * time.Second)
		want(t, "forwarding has resumed", len(r.arrivals()) > 1, true)
		r.require(s, 3*time.Minute, 601, 0)
		want(t, "in order", slices.IsSorted(r.arrivals()), true)
		if style.protocol == "single" {
			want(t, "reported as reordered", reportedAs(s, forward.CauseReordered), 0)
			within(t, "reported as duplicates", reportedAs(s, forward.CauseUnanswered), 0, 60)
		}
	})
}

func TestLastMessageWaitsForAWitness(t *testing.T) {
	fixture.Slow(t)
	withEachRefuser(t, func(_ *testing.T, s *site, r *refuser, _ refusalStyle) {
		s.put("t", "good", 1)
		s.put("t", "bad", 1)
		r.require(s, 10*time.Minute, 1, 0)
		s.put("other", "good", 1) // its offset is that of the first
		r.require(s, 5*time.Minute, 1, 0)
		s.put("t", "good", 1)
		r.require(s, time.Minute, 2, 1)
	})
}

func TestScatteredBadMessagesShareOneWait(t *testing.T) {
	fixture.Slow(t)
	withEachRefuser(t, func(t *testing.T, s *site, r *refuser, style refusalStyle) {
		for _, bad := range []int{3, 1, 1, 2, 1, 1} {
			s.accept("t", "bad", bad)
			s.accept("t", "good", 5)
		}
		awaitBacklog(s, aboutAMinute)
		r.require(s, 0, 30, 9)
		if style.protocol == "single" {
			want(t, "in order", slices.IsSorted(r.arrivals()), true)
		}
	})
}

func TestFlakyServerCausesNoDeadLetter(t *testing.T) {
	fixture.Slow(t)
	for name, fails := range map[string]func(rng *rand.Rand, request int, age time.Duration) bool{
		"at random":     func(rng *rand.Rand, _ int, _ time.Duration) bool { return rng.IntN(10) < 6 },
		"in turn":       func(_ *rand.Rand, request int, _ time.Duration) bool { return request%4 > 0 },
		"recovering":    func(rng *rand.Rand, _ int, age time.Duration) bool { return rng.Float64() > age.Minutes()-1 },
		"now and again": func(_ *rand.Rand, _ int, age time.Duration) bool { return age%time.Minute < 35*time.Second },
	} {
		t.Run(name, func(t *testing.T) {
			withEachRefuser(t, func(_ *testing.T, s *site, r *refuser, style refusalStyle) {
				rng, began := rand.New(rand.NewPCG(1, uint64(style.code))), time.Now()
				r.refuse(func([]byte) bool { return fails(rng, r.requests, time.Since(began)) })
				for range 20 {
					s.put("t", "good", 3)
					pass(10 * time.Second)
				}
				awaitBacklog(s, 30*time.Minute)
				r.require(s, 0, 60, 0)
			})
		})
	}
}

func TestMessagesThatRecoverAfterAWitnessAreReported(t *testing.T) {
	fixture.Slow(t)
	withEachRefuser(t, func(t *testing.T, s *site, r *refuser, style refusalStyle) {
		r.refuse(func(body []byte) bool { return bytes.Contains(body, []byte("goodLater")) })
		s.accept("t", "goodLater", 5)
		s.put("t", "good", 5)
		for len(r.arrivals()) == 0 {
			pass(time.Second / 10)
		}
		r.refuse(nil)
		r.require(s, time.Minute, 10, 0)
		want(t, "the first to arrive is a later one", r.arrivals()[0] >= 5, true)
		want(t, "reported as reordered", reportedAs(s, forward.CauseReordered) >= 5, true)
	})
}

func TestOutageAfterAWitnessCostsOnlyWhatItHasOvertaken(t *testing.T) {
	fixture.Slow(t)
	withEachRefuser(t, func(t *testing.T, s *site, r *refuser, _ refusalStyle) {
		r.refuse(func(body []byte) bool { return len(r.stored) > 0 || bytes.Contains(body, []byte("goodLater")) })
		s.accept("t", "goodLater", 1)
		s.put("t", "good", 200)
		pass(10 * time.Minute)
		letters := s.letters.Status().Messages
		within(t, "dead letters", letters, 0, 1)
		r.refuse(nil)
		r.require(s, 2*time.Minute, 201-letters, letters)
	})
}

func withWebhook(t *testing.T, p streams.Policy, test func(*testing.T, *site, *refuser)) {
	simulate(t, func(t *testing.T, s *site) {
		r := new(refuser)
		sender, err := r.serve(s, refusalStyle{"single", 500})
		s.must(err)
		s.tune(func(u *Upstream) { u.Sender = sender })
		s.settings.Rules[0].Body, s.policies["t"] = "~{property.k}~{offset}~", p
		s.start()
		test(t, s, r)
	})
}

func firstOffset(body []byte) bool { return bytes.HasSuffix(body, []byte("~0~")) }

func TestProbeDoesNotPassABlockingKey(t *testing.T) {
	withWebhook(t, streams.Policy{Poison: streams.BlockKey}, func(t *testing.T, s *site, r *refuser) {
		r.refuse(firstOffset)
		s.put("t", "goodA", 5)
		r.require(s, 5*time.Minute, 0, 0)
		s.put("t", "goodB", 3)
		r.require(s, time.Minute, 3, 5)

		// The held messages are not at fault if they meet an outage.
		r.refuse(everything)
		_, err := s.letters.Drop(t.Context(), deadletters.Selection{State: deadletters.Refused})
		s.must(err)
		r.require(s, 5*time.Minute, 3, 4)
		r.refuse(nil)
		r.require(s, 2*time.Minute, 7, 0)
		want(t, "the other key", [3]int(r.arrivals()), [...]int{5, 6, 7})
		want(t, "the held ones are in order", slices.IsSorted(r.arrivals()[3:]), true)
	})
}

func TestProbeFindsAnotherKeyBeyondItsBatch(t *testing.T) {
	withWebhook(t, streams.Policy{Poison: streams.BlockKey}, func(t *testing.T, s *site, r *refuser) {
		r.refuse(firstOffset)
		s.accept("t", "goodA", probeReach+10)
		s.put("t", "goodB", 2)
		r.require(s, 15*time.Second, 1, 0)
		want(t, "the probe", r.arrivals()[0], probeReach+10)
	})
	withWebhook(t, streams.Policy{Poison: streams.BlockKey}, func(t *testing.T, s *site, r *refuser) {
		r.refuse(firstOffset)
		s.accept("t", "goodA", probeReach+10)
		s.accept("t", "bad", 1)
		s.put("t", "goodC", 1)
		pass(15 * time.Second)
		want(t, "a third key is tried", slices.Contains(r.arrivals(), probeReach+11), true)
	})
}

func TestProbeSupersedesOlderValuesOfItsKey(t *testing.T) {
	withWebhook(t, streams.Policy{Order: streams.LatestWins}, func(t *testing.T, s *site, r *refuser) {
		r.refuse(func(body []byte) bool { return firstOffset(body) && len(r.stored) == 0 })
		s.put("t", "good", 3, mqttprops.Response, "r") // requests, which no sweep skips
		r.require(s, time.Minute, 2, 0)
		want(t, "order", [2]int(r.arrivals()), [...]int{1, 2})
		want(t, "superseded", s.lost(streams.Superseded), 1)
	})
}

func TestOldValueStaysSupersededAfterAnOperatorsPause(t *testing.T) {
	withWebhook(t, streams.Policy{Order: streams.LatestWins}, func(t *testing.T, s *site, r *refuser) {
		r.refuse(func(body []byte) bool { return firstOffset(body) || bytes.HasSuffix(body, []byte("~1~")) })
		s.accept("t", "goodA", 1)
		s.put("t", "goodB", 2, mqttprops.Response, "r") // requests, which only a stored probe supersedes
		r.require(s, 15*time.Second, 1, 0)
		resume, err := s.pause([]*forwarder{s.forwarder("core", s.spool.Queue("t", 0))})
		resume()
		s.must(err)
		r.refuse(nil)
		r.require(s, time.Minute, 2, 0)
		want(t, "order", [2]int(r.arrivals()), [...]int{2, 0})
	})
}

func TestLiveTrackBorrowsAWitness(t *testing.T) {
	withWebhook(t, streams.Policy{Order: streams.OrderKey}, func(t *testing.T, s *site, r *refuser) {
		s.put("t", "good", 100)
		pass(19 * time.Second)
		s.put("t", "bad", 1)
		r.require(s, 8*time.Second, 100, 0)
		sender, err := r.serve(s, refusalStyle{"single", 400}) // it knows nothing of the backlog's messages
		s.must(err)
		s.tune(func(u *Upstream) { u.Sender = sender })
		s.reload()
		r.require(s, 2*time.Minute, 100, 0)
		s.put("t", "good", 10)
		r.require(s, 2*time.Minute, 110, 1)
		_, copies, _ := r.counts()
		want(t, "copies", copies, 111)
		want(t, "reported as duplicates", reportedAs(s, forward.CauseUnanswered), 1)
	})
}

func TestEachTrackIsTheOthersWitness(t *testing.T) {
	fixture.Slow(t)
	for _, order := range []streams.Order{streams.OrderKey, streams.OrderNone, streams.LatestWins} {
		putBacklog := func(s *site, n int) {
			if order == streams.LatestWins {
				s.putKeys("t", "good", n)
			} else {
				s.put("t", "good", n)
			}
		}
		withWebhook(t, streams.Policy{Order: order}, func(_ *testing.T, s *site, r *refuser) {
			s.tune(func(u *Upstream) { u.Limit.Messages = 1 }) // so that the backlog lasts under any order
			s.reload()
			putBacklog(s, 200)
			pass(5 * time.Second)
			s.put("t", "bad", 1)
			r.require(s, 80*time.Second, 200, 1)
		})
		withWebhook(t, streams.Policy{Order: order}, func(_ *testing.T, s *site, r *refuser) {
			r.refuse(func(body []byte) bool { return bytes.HasSuffix(body, []byte("~100~")) })
			putBacklog(s, 101) // in one batch, so that the last one is part of the backlog
			r.require(s, time.Minute, 100, 0)
			s.putKeys("t", "goodLive", 5)
			r.require(s, time.Minute, 105, 1)
		})
	}
}

func TestManyWaitingMessagesDelayNeitherADrainNorANewMessage(t *testing.T) {
	withWebhook(t, streams.Policy{}, func(t *testing.T, s *site, r *refuser) {
		for s.queue = range int32(10) {
			s.put("t", "bad", 1)
		}
		r.require(s, 5*time.Minute, 0, 0)
		began := time.Now()
		_, err := s.Drain(t.Context(), "core")
		want(t, "the drain fails", err != nil, true)
		within(t, "its duration", time.Since(began), 0, 5*time.Second)
		s.put("t", "good", 1)
		for began = time.Now(); len(r.arrivals()) == 0; {
			pass(time.Second)
		}
		within(t, "the new message's wait", time.Since(began), 0, 45*time.Second)
	})
}

func TestExperimentKeepsToRetryAfter(t *testing.T) {
	withWebhook(t, streams.Policy{}, func(t *testing.T, s *site, r *refuser) {
		var notBefore time.Time
		r.retryAfter.Store(10)
		r.refuse(func(body []byte) bool {
			if time.Now().Before(notBefore) {
				t.Errorf("%s comes %s early", body, time.Until(notBefore))
			}
			if !goodBody.Match(body) {
				notBefore = time.Now().Add(10 * time.Second)
			}
			return false
		})
		s.accept("t", "bad", 2)
		s.put("t", "good", 5)
		awaitBacklog(s, 4*time.Minute)
		r.require(s, 0, 5, 2)
	})
}

func TestQueuesThatCompeteForAQuotaKeepTheirMessages(t *testing.T) {
	fixture.Slow(t)
	withEachRefuser(t, func(t *testing.T, s *site, r *refuser, style refusalStyle) {
		// A period allows more than a probe of each queue, so some repeat shows that waiting helps. The first is nearly used up.
		const perPeriod = 10
		used := map[time.Time]int{time.Now().Truncate(40 * time.Second): perPeriod - 3}
		r.refuse(func([]byte) bool {
			period := time.Now().Truncate(40 * time.Second)
			used[period]++
			return used[period] > perPeriod
		})
		for s.queue = range int32(8) {
			s.put("t", "good", 5)
		}
		awaitBacklog(s, 30*time.Minute)
		letters := s.letters.Status().Messages
		want(t, "forwarded", int(s.lane("t").Forwarded), 40-letters)
		if style.code == http.StatusTooManyRequests { // any other refusal may be taken for a flaky server's
			want(t, "dead letters", letters, 0)
		}
		want(t, "backlog", s.lane("t").Backlog, 0)
	})
}

func TestTrialsOfSeveralQueuesFailNoOtherBatch(t *testing.T) {
	withRefuser(t, refusalStyle{"3.1.1", 0}, func(t *testing.T, s *site, _ *refuser, _ refusalStyle) {
		for s.queue = range int32(4) {
			s.accept("t", "bad", 1)
			s.accept("t", "good", 5)
		}
		pass(8 * time.Second)
		want(t, "messages that the status names", s.Status().Upstreams[0].Waiting.Count, 4)
		for range 100 {
			s.put("other", "good", 1)
			pass(700 * time.Millisecond)
		}
		other := s.lane("other")
		want(t, "forwarded of the other topic", other.Forwarded, 100)
		want(t, "its failures", other.Failures, 0)
		want(t, "dead letters", s.letters.Status().Messages, 4)
	})
}

func TestWaitingMessagesOfManyTopicsDelayNoDrain(t *testing.T) {
	withWebhook(t, streams.Policy{}, func(t *testing.T, s *site, _ *refuser) {
		for i := range witnesses + 4 {
			s.put(fmt.Sprint("t", i), "bad", 1)
		}
		pass(15 * time.Minute)
		began := time.Now()
		_, err := s.Drain(t.Context(), "core")
		want(t, "the drain fails", err != nil, true)
		within(t, "its duration", time.Since(began), 0, 10*time.Second)
	})
}

func TestPastFlakinessDoesNotShieldBadMessagesForEver(t *testing.T) {
	withWebhook(t, streams.Policy{}, func(_ *testing.T, s *site, r *refuser) {
		s.put("t", "bad", 2)
		r.refuse(everything)
		s.queue = 1
		s.put("t", "good", 1)
		pass(10 * time.Second)
		r.refuse(nil)
		for range 5 {
			pass(2 * time.Minute)
			s.put("t", "good", 1)
		}
		r.require(s, time.Minute, 6, 2)
	})
}

func TestOutageJustAfterAVerdictBlamesNoOvertakenMessage(t *testing.T) {
	withWebhook(t, streams.Policy{}, func(_ *testing.T, s *site, r *refuser) {
		r.refuse(func(body []byte) bool { return firstOffset(body) || len(r.stored) >= 2 })
		s.accept("t", "goodA", 2)
		s.put("t", "goodB", 20)
		r.require(s, 5*time.Minute, 2, 1)
		r.refuse(nil)
		r.require(s, time.Minute, 21, 1)
	})
}
