package lanes

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/upstream/forward"
)

func askingForAPause(forward.Batch) (int, int, error) {
	return 0, 0, &forward.BusyError{After: time.Second, Err: errRefused}
}

func TestUpstreamThatOnlyAsksForPausesIsStalled(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start()
		for outage := 1; outage <= 2; outage++ {
			s.core.behave(askingForAPause)
			s.put("t", "", 1)
			pass(50 * time.Second)
			want(t, "state", s.lane("t").State, Throttled)
			pass(20 * time.Second)
			for range 300 {
				u := s.Status().Upstreams[0]
				want(t, "state", u.State, Stalled)
				want(t, "cause", u.LastError, errRefused.Error())
				want(t, "state of the lane", s.lane("t").State, Stalled)
				pass(700 * time.Millisecond)
			}
			s.must(s.Progressing())
			s.core.behave(nil)
			pass(20 * time.Second)
			want(t, "messages", s.core.seen().stored, outage)
			want(t, "state", s.lane("t").State, Online)
		}
	})
}

func TestEndlessPausesCauseAFailover(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		spare := s.add("spare")
		s.settings.Rules[0].Failover = []string{"spare"}
		s.core.behave(askingForAPause)
		s.start()
		s.put("t", "", 3)
		pass(time.Minute)
		want(t, "messages at the failover upstream", spare.seen().stored, 0)
		pass(time.Minute)
		want(t, "messages at the failover upstream", spare.seen().stored, 3)
	})
}

func TestTopicThatOnlyGetsPausesIsStalled(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.core.behave(func(b forward.Batch) (int, int, error) {
			if b.Topic == "full" {
				return askingForAPause(b)
			}
			return len(b.Messages), len(b.Messages), nil
		})
		s.start()
		s.put("full", "", 1)
		for range 12 {
			s.put("other", "", 1)
			pass(10 * time.Second)
		}
		want(t, "state", s.lane("full").State, Stalled)
		want(t, "messages of the other topic", s.core.seen().stored, 12)
	})
}

func TestRemovingAFailoverUpstreamSavesTheCursors(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		spare := s.add("spare")
		s.settings.Rules[0].Failover = []string{"spare"}
		s.core.behave(refusing)
		s.start()
		s.put("t", "", 1)
		pass(time.Minute + 100*time.Millisecond)
		s.put("t", "", 1)
		pass(100 * time.Millisecond)
		want(t, "messages at the failover upstream", spare.seen().stored, 2)
		s.settings.Rules[0].Failover = nil
		s.reload()
		want(t, "saved cursor", cursorOf(s.spool.LookupQueue([]byte("t"), 0), "core").Durable(), 2)
	})
}

func TestPausesOfAFullUpstreamAreNoQuota(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start()
		s.core.behave(askingForAPause)
		for second := range 40 {
			if second == 20 {
				s.core.behave(nil)
			}
			s.put("t", "", 1)
			pass(time.Second)
			want(t, "problems", len(s.Status().Problems()), 0)
		}
	})
}

func TestRecurringFaultsOfAnUpstreamAreNoQuota(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start()
		for second := range 60 {
			switch second % 20 {
			case 0:
				s.core.behave(func(forward.Batch) (int, int, error) {
					return 0, 0, &forward.BusyError{After: time.Second, Err: errRefused, Fault: true}
				})
			case 5:
				s.core.behave(nil)
			}
			s.put("t", "", 1)
			pass(time.Second)
			want(t, "problems", len(s.Status().Problems()), 0)
		}
	})
}
