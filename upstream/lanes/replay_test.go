package lanes

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

func TestReplayFailsWhileABatchDoesNotEnd(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		w, began := wedged{s.core, make(chan struct{}, 1)}, time.Now()
		s.tune(func(u *Upstream) { u.Sender = w })
		s.start()
		w.release <- struct{}{}
		s.put("t", "", 10)
		s.drained()
		s.put("t", "", 1)
		_, err := s.Replay(t.Context(), "core", "", began)
		want(t, "failed", err != nil, true)
		close(w.release)
		s.drained()
		before := int(s.core.seen().wire) / bodyBytes
		n, err := s.Replay(t.Context(), "core", "", began)
		s.must(err)
		s.drained()
		want(t, "replayed", n, 11)
		s.core.wantSent(before + 11)
	})
}

func TestReplayIncludesMessagesThatOvertookTheBacklog(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.policies["t"] = streams.Policy{Order: streams.OrderNone}
		s.core.bandwidth, s.core.forgetful = 10_000, true
		s.start()
		s.offline(func() { s.put("t", "", 1500) })
		pass(5 * time.Second)
		since := time.Now()
		s.put("t", "", 10)
		pass(5 * time.Second)
		n, err := s.Replay(t.Context(), "core", "", since)
		s.must(err)
		s.drained()
		want(t, "replayed", n, 10)
		s.core.wantSent(1520)
	})
}

func TestReplayOfAFailoverUpstreamNamesThePreferredOne(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.add("spare")
		s.settings.Rules[0].Failover = []string{"spare"}
		s.start()
		s.put("t", "", 1)
		_, err := s.Replay(t.Context(), "spare", "", time.Now())
		want(t, "error", fmt.Sprint(err), "wrong name: no route prefers spare; to send its failover traffic again, replay core")
	})
}

func TestUnreplayableCountsWhatTheSpoolNoLongerHas(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start()
		s.put("t", "", 20)
		s.drained()
		s.locked(func() { s.floor = 10 })
		for r, gone := range map[forward.Range]int64{
			{Source: forward.Source{Topic: "t"}, To: 5}:                                        0,
			{Source: forward.Source{Topic: "t"}, To: 5, Unresolved: true}:                      5,
			{Source: forward.Source{Topic: "t"}, From: 7, To: 15, Unresolved: true}:            3,
			{Source: forward.Source{Topic: "t"}, From: 12, To: 15, Unresolved: true}:           0,
			{Source: forward.Source{Topic: "t", Track: 2}, From: 12, To: 15, Unresolved: true}: 3,
			{Source: forward.Source{Topic: "deleted"}, From: 12, To: 15, Unresolved: true}:     3,
		} {
			want(t, fmt.Sprintf("%+v", r), s.unreplayable([]forward.Range{r}), gone)
		}
	})
}
