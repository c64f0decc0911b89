package lanes

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
)

// After a crash, a ledger takes a settled message beyond the upstream's cursor for a lost one, and has it sent again.
func TestHistoryOfATrackHasOnlyItsOwnMessages(t *testing.T) {
	fixture.Slow(t)
	for _, order := range []streams.Order{streams.OrderKey, streams.OrderNone} {
		narrow(t, func(t *testing.T, s *site) {
			s.policies["t"] = streams.Policy{Order: order}
			s.start()
			arrived := func(track int) (n int64) {
				for _, a := range s.core.of("t") {
					if a.track == track {
						n++
					}
				}
				return n
			}
			settled := func(track int) int64 {
				return s.countSettled("core", forward.Source{Topic: "t", Track: track}, 0, openEnd, func(*message.Message) bool { return true })
			}
			s.offline(func() { s.put("t", "old", 4000) })
			for range 20 {
				s.put("t", "new", 1)
				s.put("t", "old", 1)
				pass(100 * time.Millisecond)
			}
			pass(time.Second)
			within(t, "messages that have overtaken", arrived(liveTrack), 20, 40)
			want(t, "history of the live track", settled(liveTrack), arrived(liveTrack))
			s.drained()
			want(t, "history of the main track", settled(mainTrack), arrived(mainTrack))
		})
	}
}

func TestDiscardedMessagesAreNotTakenForAcknowledgedOnceTheyAreGone(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start()
		s.put("t", "", 10)
		s.drained()
		s.spool.Queue("t", 0).GiveUp(10)
		s.gaveUp = func(m *message.Message) bool { return m.Topic == "t" && m.QueueOffset < 7 }
		_, found := s.firstSettled("core", forward.Source{Topic: "t"}, 0, 7)
		want(t, "an acknowledged message among the discarded ones", found, false)
		offset, _ := s.firstSettled("core", forward.Source{Topic: "t"}, 0, 10)
		want(t, "the first acknowledged offset", offset, 7)
	})
}
