package mqtt

import (
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/internal/forward"
)

// A server that rejects a message by closing the connection leaves the outcome of all others in flight unknown, and
// does not say which one it means. So a suspected message is sent while nothing else is in flight.

// safeSize is a size of packets that hardly any server rejects.
const safeSize = 4 << 10

const maxDenied = 256

// suspects is guarded by Driver.mu.
type suspects struct {
	bySource map[forward.Source]suspicion
	denied   map[string]bool // topics whose next message goes alone, so that no later one has to be sent twice
	largest  int             // size of a packet that the server has stored
}

// A suspicion covers messages that were in flight when the peer closed a connection.
type suspicion struct {
	from, to int64
	conn     uint64 // serial number of that connection
	repeated bool   // it has happened twice
}

// record takes note of the outcomes of a request. largest is the size of its largest stored packet.
func (s *suspects) record(source forward.Source, c *connection, slots []forward.Slot, largest int) {
	s.largest = max(s.largest, largest)
	known, exists := s.bySource[source]
	for i := range slots {
		if e, ok := errors.AsType[*forward.SuspectError](slots[i].Err); ok {
			if len(s.denied) >= maxDenied {
				clear(s.denied)
			}
			s.denied[e.Address] = true
		}
		switch slot := &slots[i]; {
		case slot.Status == forward.Unknown && endedByServer(slot.Err):
			if !exists || slot.Offset >= known.to && known.conn != c.serial {
				known, exists = suspicion{from: slot.Offset, conn: c.serial}, true
			}
			known.to, known.repeated = max(known.to, slot.Offset+1), known.repeated || known.conn != c.serial
			known.conn = c.serial
		case slot.Stored() && !slot.Remembered && slot.Offset+1 >= known.to:
			exists = false
		}
	}
	if exists {
		s.bySource[source] = known
	} else {
		delete(s.bySource, source)
	}
}

func endedByServer(err error) bool {
	_, disconnected := errors.AsType[*disconnectError](err)
	return disconnected && forward.RetryAfter(err) == 0 || closedByPeer(err)
}

// suspect reports whether a message was in flight at two closes or has a denied topic, and whether its size is untried
// at a server that announces no limit.
func (d *Driver) suspect(source forward.Source, offset int64, p *publication, v version) (suspected, untried bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.suspects.bySource[source]
	return s.repeated && s.from <= offset && offset < s.to || d.suspects.denied[p.topic], v == mqtt311 && p.size() > max(safeSize, d.suspects.largest)
}

func (d *Driver) largestStored() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.suspects.largest
}

// publishAlone is publish on an empty connection. It waits for the outcome.
func (r *request) publishAlone(p *publication, slot int) error {
	d, c := r.d, r.flow.conn
	if err := c.reserve(r.ctx); err != nil {
		return &forward.StaleError{Err: err}
	}
	if err := r.publishInTurn(p, slot); err != nil {
		c.turn.Unlock()
		return err
	}
	_ = c.await(r.ctx, c.emptyLocked) // the slot has the outcome
	c.turn.Unlock()
	c.mu.Lock()
	outcome := r.slots[slot]
	c.mu.Unlock()
	if outcome.Stored() {
		d.locked(func() {
			d.suspects.largest = max(d.suspects.largest, p.size())
			delete(d.suspects.denied, p.topic)
		})
	} else if endedByServer(outcome.Err) {
		outcome.Status, outcome.Err = r.explainClose(p, outcome.Err)
		c.mu.Lock()
		r.slots[slot] = outcome
		c.mu.Unlock()
	}
	return nil
}

// explainClose returns the outcome of the only message on a connection that the peer has ended. A close alone proves
// nothing: servers also close for a denied topic or a quota, and so does a broken link.
func (r *request) explainClose(p *publication, cause error) (forward.Status, error) {
	d := r.d
	if end, ok := errors.AsType[*disconnectError](cause); ok {
		// mosquitto calls a topic with over 200 levels a protocol error. A server that says so of all messages is at fault itself.
		if end.permanent() || d.largestStored() > 0 && (end.code == codeMalformed || end.code == codeProtocolError) {
			return forward.Refused, &forward.RejectedError{Reason: fmt.Sprintf("a message to %q: %s", serverText(p.topic), end)}
		}
		if end.code == codeNotAuthorized && r.flow.conn.judgesTopicOf(p) {
			return forward.Refused, end.refusal(p.topic, true)
		}
		return forward.Unknown, fmt.Errorf("after a message to %q, %w", serverText(p.topic), cause)
	}
	if d.provesTooLarge(r.ctx, r.flow.conn, p.length()) {
		return forward.Refused, &forward.RejectedError{Reason: fmt.Sprintf("the server closes the connection at the header of a packet of %d bytes", p.size())}
	}
	return forward.Unknown, fmt.Errorf("%w, while only a message of %d bytes to %q was in flight; if this recurs, check the server's access rules and limits",
		cause, p.size(), serverText(p.topic))
}
