package mqtt

import (
	"bytes"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

const (
	maxHeld     = 2 * receiveMaximum // responses of a connection
	resendPause = 30 * time.Second
)

var errNotForwarded = reason{codeBusy, "a message is stored, but no upstream has acknowledged it"}

// An upstreamWait identifies a stored message whose stream acknowledges at the level upstream.
type upstreamWait struct {
	topic string
	at    ingest.Stored
}

// A heldResponse is packets that are sent once the upstream has a message.
type heldResponse struct {
	packets []byte
	after   *upstreamWait // nil: they only keep their place
}

// heldResponses are the responses of a connection that wait, in order. A goroutine sends them while
// there are any.
type heldResponses struct {
	slots chan struct{} // one element for each response; nil until the first

	mu    sync.Mutex
	queue []heldResponse
}

// send sends responses after those that are held. With after, it holds them until the upstream has
// that message: MQTT puts no time limit on a PUBACK, while a rejection would make the client store
// one duplicate after another during an outage.
func (c *connection) send(responses []byte, after *upstreamWait) error {
	h := &c.held
	switch {
	case len(responses) == 0:
		return nil
	case after == nil && len(h.slots) == 0:
		_ = c.write(responses)
		return nil
	case h.slots == nil:
		h.slots = make(chan struct{}, maxHeld)
	}
	select {
	case h.slots <- struct{}{}:
	case <-c.storing.Done():
		return errNotForwarded
	case <-time.After(packetTimeout):
		c.door.record(ingest.Attempt{Client: c.client, Name: c.session.id}, errReceiveMaximum)
		return errReceiveMaximum
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.queue = append(h.queue, heldResponse{bytes.Clone(responses), after}); len(h.queue) == 1 {
		c.tasks.Go(c.sendHeld)
	}
	return nil
}

// sendHeld empties the queue. A response that cannot be sent stays in it, and so blocks all later ones.
func (c *connection) sendHeld() {
	h := &c.held
	for more := true; more; {
		h.mu.Lock()
		r := h.queue[0]
		h.mu.Unlock()
		if r.after != nil && !c.door.o.Confirm(c.reading, r.after.topic, r.after.at) {
			if wake.Sleep(c.reading, resendPause) { // the client resends at once, and that may fail at once
				c.hangUp(errNotForwarded)
			}
			return
		}
		_ = c.write(r.packets)
		h.mu.Lock()
		if h.queue = h.queue[1:]; len(h.queue) == 0 {
			h.queue, more = nil, false
		}
		h.mu.Unlock()
		<-h.slots
	}
}
