package mqtt

import (
	"context"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

const (
	// receiveMaximum is the window that an MQTT 5 server may use.
	receiveMaximum = 64
	// maxInboxBytes bounds the messages that wait to be stored, beyond one.
	maxInboxBytes = 8 << 20
	// maxBatch bounds the packets that share a flush.
	maxBatch = 256
	// quietTime is the silence after which a server has nothing queued.
	quietTime = 2 * time.Second
	// inboxTimeout is how long the reader waits for room, and so holds up the acknowledgements of forwarded messages.
	inboxTimeout = time.Second
)

// An inbox has the PUBLISH and PUBREL packets of one connection until they are stored. When it stays full, the reader
// drops them and goes on. The server sends them again on the next connection, unless they have QoS 0.
type inbox struct {
	filled, emptied wake.Signal

	mu         sync.Mutex
	waiting    []arrival
	bytes      int       // of those, and of the batch that is being stored
	idleSince  time.Time // when bytes fell to 0
	subscribed bool      // a SUBSCRIBE has been sent
	catchingUp bool      // the server has not been quiet since the last SUBSCRIBE
	stuck      bool      // the reader does not wait for room
	incomplete bool      // a packet was dropped, so no later one may be acknowledged
}

func newInbox() *inbox {
	return &inbox{filled: wake.NewSignal(), emptied: wake.NewSignal(), idleSince: time.Now()}
}

// expectRetained marks the next messages as possible responses to a SUBSCRIBE.
func (in *inbox) expectRetained() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.subscribed, in.catchingUp, in.idleSince = true, true, time.Now()
}

// push adds a packet, and returns false if it is dropped.
func (in *inbox) push(ctx context.Context, a arrival) bool {
	for deadline := time.Now().Add(inboxTimeout); in.shouldWait(); {
		if !wake.SleepOr(ctx, time.Until(deadline), in.emptied) {
			break
		}
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.stuck = in.bytes >= maxInboxBytes
	in.incomplete = in.incomplete || in.stuck && a.qos > 0
	if in.stuck || in.incomplete && a.qos > 0 {
		in.filled.Notify() // the receiver decides about a new connection
		return false
	}
	a.at = time.Now()
	a.afterQuiet = in.bytes == 0 && a.at.Sub(in.idleSince) >= quietTime
	in.catchingUp = in.catchingUp && !a.afterQuiet
	a.afterSubscribe, a.queued = in.catchingUp, !in.subscribed
	in.waiting, in.bytes = append(in.waiting, a), in.bytes+a.size()
	in.filled.Notify()
	return true
}

func (in *inbox) shouldWait() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.bytes >= maxInboxBytes && !in.stuck
}

// take returns the next batch, which may be empty. done must follow.
func (in *inbox) take() []arrival {
	in.mu.Lock()
	defer in.mu.Unlock()
	n := min(len(in.waiting), maxBatch)
	batch := in.waiting[:n:n]
	in.waiting = in.waiting[n:]
	if len(in.waiting) == 0 {
		in.waiting = nil
	}
	return batch
}

// done frees the room of a batch.
func (in *inbox) done(batch []arrival) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for i := range batch {
		in.bytes -= batch[i].size()
	}
	clear(batch)
	in.idleSince = time.Now()
	in.emptied.Notify()
}

// abandon records that packets go unacknowledged.
func (in *inbox) abandon() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.incomplete = true
}

// empty reports whether all packets are handled.
func (in *inbox) empty() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.bytes == 0
}

// isIncomplete reports whether packets must come again on another connection.
func (in *inbox) isIncomplete() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.incomplete
}
