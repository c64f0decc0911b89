package http

import (
	"maps"
	"net/http"
	"time"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

// This file asks whether a joined request is stored whose response is lost. A server that refuses its repeat would make a
// dead letter of each message in it; see httpapi.Lookup.

// lookupLife is how long a lookup can be trusted. Later, the server may refuse samples merely for their age.
const lookupLife = 30 * time.Minute

// fingerprints name messages, by offset.
type fingerprints map[int64]int64

// An unanswered is a joined request that may be stored.
type unanswered struct {
	*httpapi.Lookup
	call     call // without its body
	messages fingerprints
	first    int64 // offset
	at       time.Time
}

// noteUnanswered has the request looked up before its source sends anything else.
func (r *request) noteUnanswered() {
	if !r.joined() {
		return
	}
	u := &unanswered{Lookup: r.call.api.Lookup(r.d.client.asReceived(r.call)), call: r.call, messages: fingerprints{}, at: time.Now()}
	if u.Lookup == nil {
		return
	}
	u.first, u.call.body = r.members[0].slot.Offset, nil
	u.call.header.Del("Idempotency-Key")
	for _, m := range r.members {
		u.messages[m.slot.Offset] = m.fingerprint
	}
	r.memory().unanswered = append(r.memory().unanswered, u)
}

// lookUp makes the lookups that are due, and completes the slots of the messages that any has found. An error is an outage.
func (p *publisher) lookUp(ms []message.Message, slots []forward.Slot) error {
	m := p.memory()
	for len(m.unanswered) > 0 {
		u := m.unanswered[0]
		stored, err := p.isStored(u, ms[0].QueueOffset)
		if err != nil {
			return err
		}
		if stored {
			maps.Copy(u.messages, m.found)
			m.found = u.messages
		}
		m.unanswered = m.unanswered[1:]
	}
	for i := range slots {
		fingerprint, found := m.found[slots[i].Offset]
		if found && !slots[i].FirstCopy && fingerprint == cargo.Fingerprint(&ms[i]) {
			slots[i].Found(0, false)
		}
	}
	return nil
}

// isStored sends nothing if some of the messages lie before the offset from, as after an operator has skipped them.
func (p *publisher) isStored(u *unanswered, from int64) (bool, error) {
	if u.first < from || time.Since(u.at) > lookupLife {
		return false, nil
	}
	for _, body := range u.Refused {
		resp, err := p.ask(u.call, body)
		if err != nil || !resp.Invalid {
			return false, err
		}
	}
	resp, err := p.ask(u.call, u.Taken)
	return err == nil && resp.ok() && resp.Outcome == httpapi.Confirmed, err
}

func (p *publisher) ask(c call, body []byte) (*response, error) {
	c.body = body
	resp, sent, err := p.d.client.do(p.ctx, c)
	p.d.CountWire(sent * len(body))
	if err == nil && resp.isOutage() {
		return nil, resp
	}
	return resp, err
}

// lostByProxy reports whether a response says that a proxy has got none.
func (r *response) lostByProxy() bool {
	return r.status == http.StatusBadGateway || r.status == http.StatusGatewayTimeout
}
