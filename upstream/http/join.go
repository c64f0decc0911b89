package http

import (
	"crypto/sha256"
	"io"
	"maps"
	"net/http"
	"time"

	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

// This file joins relayed requests. They then share their fate, and the search for a refused one may repeat the others.
// So they are left as they are while one at a time is quick enough.

const (
	maxJoined = 512
	// slowResponse is the response time from which even a few waiting requests are joined.
	slowResponse = 50 * time.Millisecond
)

// A series is one of httpapi.Part.Series, as one edge writes to it.
type series struct{ edge, name string }

// joins reports whether the relayed requests of the batch are joined. A server may store the records that follow a refused one.
func (p *publisher) joins() bool {
	return len(p.t.Messages) > 1 && !p.t.KeepKeyOrder && (p.t.Backlog || p.d.latency.get() >= slowResponse)
}

// allowJoining gives the request of a relayed message its part, if the API has one for it.
func (r *request) allowJoining(m *message.Message) {
	if r.call.api.Vague && r.t.LeftoversFull && !r.t.Backlog { // only a request that goes alone may leave a gap; see mayDiscard
		return
	}
	part := r.call.api.Part(r.d.client.asReceived(r.call), r.d.size.get())
	if part == nil {
		return
	}
	r.edge, r.span, r.series = string(origin.Of(m.Properties)), part.Span, map[series]bool{}
	for _, name := range part.Series {
		r.series[series{r.edge, name}] = true
	}
	r.parts, r.size = []*httpapi.Part{part}, part.Size
	r.members[0].actions, r.members[0].fingerprint = part.Actions, cargo.Fingerprint(m)
}

func (r *request) joined() bool { return len(r.parts) > 1 }

func (r *request) sharesSeries(next *request) bool {
	for s := range next.series {
		if r.series[s] {
			return true
		}
	}
	return false
}

// join appends a request, if it fits.
func (r *request) join(next *request) bool {
	if r.parts == nil || next.parts == nil || r.edge != next.edge || r.call.method != next.call.method || !r.parts[0].Fits(next.parts[0]) {
		return false
	}
	size := r.size + next.parts[0].SizeAfter(r.parts[0])
	span, brief := r.span.With(next.span)
	if len(r.parts) >= maxJoined || size > r.d.size.get() || !brief {
		return false
	}
	r.parts = append(r.parts, next.parts...)
	r.members = append(r.members, next.members...)
	r.size, r.span = size, span
	maps.Copy(r.series, next.series)
	return true
}

// assemble makes the body of joined requests, and their key of idempotency.
func (r *request) assemble() {
	r.call.body = httpapi.Join(r.call.header, r.parts)
	h := sha256.New()
	for _, m := range r.members {
		_, _ = io.WriteString(h, m.key) // a hash never fails
	}
	h.Write(r.call.body)
	r.key = uuidOf(h)
}

// mayExceedLimit reports whether a response to a relayed request counts like a 413. Some servers limit the records of a
// request with 400, which a shipper's own requests would not have met.
func (r *request) mayExceedLimit(resp *response) bool {
	return r.target != "" && resp.status == http.StatusBadRequest && (r.size > largeBody || !r.joined())
}
