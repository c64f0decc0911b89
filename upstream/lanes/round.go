package lanes

import "github.com/sluicemq/sluice/upstream/forward"

// This file serves senders whose messages decide how many of them a round trip carries; see forward.Caps.Rounds. A batch is cut to
// what its round has taken, so that the window, live data and the cursor have their turn after each round trip.

// roundGrowth multiplies the messages that are read for a round after one that has taken all.
const roundGrowth = 8

// cutToRound gives up the messages that the sender has left for the next batch. It must precede the start of that one.
func (f *forwarder) cutToRound(t *transmission, pending forward.Pending) {
	sent, ok := pending.(*forward.Transfer)
	switch {
	case !ok || sent.Partial():
	case sent.Len() < t.outgoing:
		t.cutAfter(sent.Len())
		t.to, t.outgoing, t.full = t.from+int64(len(t.fates)), sent.Len(), true
		if sent.RoundFull {
			t.maxOutgoing, f.roundReach = t.outgoing, max(2*len(t.fates), f.roundReach/2)
		}
	case len(t.fates) >= f.roundReach:
		f.roundReach *= roundGrowth
	}
}

// leaveLocked takes the messages of a batch from the nth on out of the permit's size. They have not been sent.
func (t *transmission) leaveLocked(b *forward.Batch, n int) {
	bytes := t.bytes
	for i := n; i < len(b.Messages); i++ {
		bytes -= int64(b.Messages[i].StoreSize)
	}
	before := t.wireBytes()
	t.resizeLocked(max(bytes, int64(b.Messages[0].StoreSize)))
	t.flow.preparing += before - t.wireBytes() // the batch is past that stage
	t.load -= before - t.wireBytes()
	t.messages = n
}
