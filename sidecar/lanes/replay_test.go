package lanes

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/sidecar/streams"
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
		_, err := s.Replay("core", "", began)
		want(t, "failed", err != nil, true)
		close(w.release)
		s.drained()
		before := int(s.core.seen().wire) / bodyBytes
		n, err := s.Replay("core", "", began)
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
		n, err := s.Replay("core", "", since)
		s.must(err)
		s.drained()
		want(t, "replayed", n, 10)
		s.core.wantSent(1520)
	})
}
