package lanes

import "testing"

func TestABatchThatLooksAheadCountsAsOneMessage(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start()
		batch := &transmission{
			entry: &entry{scheduler: s.plan.Load().schedulers["core"]}, queue: &fairQueue{}, flow: &flow{class: class{weight: 1}},
			compression: 1, buffered: true, inFlight: true, looksAhead: true, outgoing: 1000,
		}
		batch.weigh(1_000_000, 1_000_000)
		want(t, "bytes in the window", batch.flow.inFlight, 1000)
		want(t, "bytes for the pace", batch.bytes, 1000)
		want(t, "bytes for rate and budget", batch.charged, 1000)
		want(t, "bytes in memory", batch.queue.bufferedBytes, 1_000_000)
		batch.locked(func(*scheduler) { batch.leaveWindowLocked() })
		want(t, "bytes in the window afterwards", batch.flow.inFlight, 0)
		want(t, "bytes in memory afterwards", batch.queue.bufferedBytes, 0)
	})
}
