package lanes

import (
	"strconv"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/streams"
)

// lingering is simulate with a linger of a minute.
func lingering(t *testing.T, f func(t *testing.T, s *site)) {
	simulate(t, func(t *testing.T, s *site) {
		s.limit(Profile{Linger: time.Minute})
		f(t, s)
	})
}

// beginLinger acts as if messages had just left, so that the next ones wait.
func (s *site) beginLinger() {
	k := &s.plan.Load().schedulers["core"].tick
	k.mu.Lock()
	defer k.mu.Unlock()
	k.left = time.Now()
}

func TestTheFirstMessageAfterAPauseLeavesAtOnce(t *testing.T) {
	lingering(t, func(t *testing.T, s *site) {
		s.start()
		for i, step := range []struct {
			pause time.Duration
			put   bool
			sent  int
		}{
			{0, true, 1},
			{20 * time.Second, true, 1},
			{36 * time.Second, true, 1},
			{time.Second, false, 3},     // a minute after the first
			{30 * time.Second, true, 3}, // the next linger has begun when those left
			{30 * time.Second, false, 4},
			{time.Minute, true, 5},
		} {
			pass(step.pause)
			if step.put {
				s.put(strconv.Itoa(i%2), "a", 1)
			}
			pass(time.Second)
			want(t, "sent after step "+strconv.Itoa(i), s.core.seen().stored, step.sent)
		}
	})
}

func TestAllQueuesLeaveOnOneTick(t *testing.T) {
	lingering(t, func(t *testing.T, s *site) {
		const queues = 80
		s.tune(func(u *Upstream) { u.StallAfter = 10 * time.Second })
		s.start()
		for round := range 2 { // new queues, then idle ones
			began := time.Now()
			s.beginLinger()
			for i := range queues {
				s.put(strconv.Itoa(i), "a", 1)
				pass(100 * time.Millisecond)
			}
			pass(59*time.Second - time.Since(began))
			want(t, "sent before the tick", s.core.seen().stored, round*queues)
			want(t, "state", s.lane("0").State, [...]State{Unverified, Online}[round])
			pass(time.Second + 10*time.Millisecond)
			want(t, "sent within a round trip of the tick", s.core.seen().stored, (round+1)*queues)
			pass(time.Second)
			k := &s.plan.Load().schedulers["core"].tick
			k.mu.Lock()
			want(t, "a timer runs while idle", k.timer.Stop(), false)
			k.mu.Unlock()
		}
	})
}

func TestAnAcknowledgementDoesNotEndTheLinger(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.limit(Profile{Linger: time.Second})
		s.core.bandwidth = 10 * bodyBytes
		s.start()
		s.beginLinger()
		for range 40 {
			s.put("t", "a", 1)
			pass(260 * time.Millisecond)
		}
		s.drained()
		within(t, "batches", s.core.seen().attempts, 8, 11)
	})
}

func TestWhatDoesNotLinger(t *testing.T) {
	fixture.Slow(t)
	for name, c := range map[string]struct {
		policy     streams.Policy
		more       int
		properties []string
	}{
		"priority":     {policy: streams.Policy{Priority: 1}},
		"ack":          {policy: streams.Policy{Ack: protocol.LevelUpstream}},
		"ttl":          {policy: streams.Policy{TTL: time.Minute}},
		"max age":      {policy: streams.Policy{MaxAge: time.Minute}},
		"max messages": {policy: streams.Policy{MaxMessages: 8}},
		"max bytes":    {policy: streams.Policy{MaxBytes: 10 * bodyBytes}},
		"full batch":   {more: 98},
		"request":      {properties: []string{message.PropertyReplyToClient, "c"}},
		"reply":        {properties: []string{message.PropertyCorrelationID, "1"}},
		"MQTT request": {properties: []string{mqttprops.Response, "r"}},
		"MQTT reply":   {properties: []string{mqttprops.Correlation, "MQ=="}},
	} {
		t.Run(name, func(t *testing.T) {
			lingering(t, func(t *testing.T, s *site) {
				s.policies["t"] = c.policy
				s.tune(func(u *Upstream) { u.Limit.Messages = 100 })
				s.start()
				s.beginLinger()
				s.put("t", "a", 1)
				s.put("t", "a", 1+c.more, c.properties...)
				pass(time.Second)
				s.put("other", "a", 1)
				pass(time.Second)
				want(t, "sent", len(s.core.of("t")), 2+c.more)
				want(t, "sent of another topic", len(s.core.of("other")), 0)
			})
		})
	}
}

func TestWhatEndsALinger(t *testing.T) {
	for name, end := range map[string]func(*site){
		"reload":  (*site).reload,
		"profile": func(s *site) { s.must(s.SetProfile("core", "free")) },
		"restart": func(s *site) { s.stop(); s.start() },
		"drain": func(s *site) {
			_, err := s.Drain(s.t.Context(), "core")
			s.must(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			lingering(t, func(t *testing.T, s *site) {
				s.start()
				s.beginLinger()
				s.put("t", "a", 1)
				end(s)
				pass(time.Second)
				s.beginLinger()
				s.put("t", "a", 1)
				pass(time.Second)
				sent, linger := 1, time.Minute
				if name == "profile" {
					sent, linger = 2, 0
				}
				want(t, "sent", s.core.seen().stored, sent)
				want(t, "linger", s.Status().Upstreams[0].Linger, linger)
				within(t, "delay", oldest(s.core.of("t")), 0, time.Second)
			})
		})
	}
}

func TestABacklogDoesNotLinger(t *testing.T) {
	lingering(t, func(t *testing.T, s *site) {
		s.start()
		s.beginLinger()
		s.offline(func() {
			s.put("t", "a", 1)
			pass(61 * time.Second)
			s.put("t", "a", 300)
		})
		want(t, "sent", s.core.seen().stored, 301)
	})
}

func TestAStoreThatRejectsMessagesEndsTheLinger(t *testing.T) {
	lingering(t, func(t *testing.T, s *site) {
		s.start()
		s.beginLinger()
		s.put("t", "a", 1)
		pass(10 * time.Second)
		want(t, "sent before", len(s.core.of("t")), 0)
		s.spool.Suspend(spool.ErrFull)
		pass(2 * spaceCheck)
		want(t, "sent afterwards", len(s.core.of("t")), 1)
		s.spool.Suspend(nil)
	})
}

func TestAStopSendsWhatLingers(t *testing.T) {
	lingering(t, func(t *testing.T, s *site) {
		s.start()
		for _, topic := range []string{"t", "t", "u"} {
			s.put(topic, "a", 1)
			pass(time.Second)
		}
		want(t, "sent before", s.core.seen().stored, 1)
		s.accept("t", "a", 1)
		began := time.Now()
		s.stop()
		want(t, "sent", s.core.seen().stored, 4)
		within(t, "time of the stop", time.Since(began), 0, time.Second)
	})
}
