package lanes

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

// A serverQuota is a token bucket of messages or of requests.
type serverQuota struct {
	rate, burst float64
	whole       bool // it takes all messages of a batch or none
	requests    bool

	tokens  float64
	at      time.Time
	refused int // messages
}

func (q *serverQuota) judge(b forward.Batch) (int, int, error) {
	q.tokens, q.at = min(q.tokens+time.Since(q.at).Seconds()*q.rate, q.burst), time.Now()
	cost, n := float64(len(b.Messages)), 0
	if q.requests {
		cost = 1
	}
	if cost <= q.tokens {
		q.tokens -= cost
		return taking(b)
	}
	if !q.whole {
		n = int(q.tokens)
	}
	q.tokens, q.refused = q.tokens-float64(n), q.refused+len(b.Messages)-n
	return n, n, &forward.BusyError{After: time.Second, Err: errRefused}
}

func TestPaceFollowsAQuota(t *testing.T) {
	fixture.Slow(t)
	const seconds, backlog = 120, 16_000
	for name, c := range map[string]struct {
		quota          serverQuota
		least, refused int
	}{
		"messages":      {serverQuota{rate: 100, burst: 100}, 11_000, 600},
		"few messages":  {serverQuota{rate: 2, burst: 2}, 180, 100},
		"small bursts":  {serverQuota{rate: 100, burst: 10}, 6000, 600},
		"large bursts":  {serverQuota{rate: 100, burst: 1000}, 12_000, 1000},
		"whole batches": {serverQuota{rate: 100, burst: 100, whole: true}, 8000, 2500},
		"requests":      {serverQuota{rate: 1, burst: 1, whole: true, requests: true}, 7000, 2500},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				spare := s.add("spare")
				s.settings.Rules[0].Failover = []string{"spare"}
				s.policies["alarm"] = streams.Policy{Priority: 9}
				s.tune(func(u *Upstream) { u.Limit.Bytes = 32 << 10 })
				s.core.behave(c.quota.judge)
				s.start()
				s.put("a", "", backlog/2)
				s.put("b", "", backlog/2)
				for range seconds / 20 {
					s.put("alarm", "", 1)
					pass(20 * time.Second)
					u := s.Status().Upstreams[0]
					want(t, "state", u.State, Throttled)
					want(t, "problem", s.Status().Problems()[0].Code, upstreamQuota.Code)
				}
				s.core.behave(nil)
				within(t, "stored", s.core.seen().stored, c.least, backlog)
				within(t, "refused", c.quota.refused, 1, c.refused)
				within(t, "age of an alarm", oldest(s.core.of("alarm")), 0, 3*time.Second)
				pass(paceLife)
				want(t, "stored once the quota is lifted", s.core.seen().stored, backlog+seconds/20)
				want(t, "remedies", s.core.seen().resets, "")
				want(t, "attempts at the failover upstream", spare.seen().attempts, 0)
			})
		})
	}
}

func TestOnePauseDuringATrickleHardlySlowsABurst(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.core.behave(askingForAPause)
		s.start()
		s.put("t", "", 1)
		s.core.behave(nil)
		s.put("t", "", 500)
		pass(5 * time.Second)
		want(t, "stored", s.core.seen().stored, 501)
	})
}
