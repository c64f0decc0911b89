package http

import (
	"cmp"
	"errors"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// maxRoundBytes ends a round. It bounds the memory of bodies that were stored compressed.
const maxRoundBytes = 4 << 20

// A round is the forward.Request of one round trip. Its requests are in flight together, each on its own connection, so it has
// several only if their order does not matter.
type round struct {
	*publisher
	slots    []forward.Slot
	requests []*request // in the order of their first messages
}

// fill takes as many of the first messages as one round trip can carry.
func (r *round) fill(ms []message.Message, slots []forward.Slot) error {
	bytes := 0
	for n := 0; n < len(ms) && bytes < maxRoundBytes; {
		if slots[n].Remembered {
			n++
			continue
		}
		next, err := r.newRequest(ms[n:], slots[n:])
		if err != nil && n == 0 {
			return err
		}
		if err != nil || !r.add(next) { // the error recurs when the message is the first
			break
		}
		n += next.covered
		r.slots, bytes = slots[:n], bytes+len(next.call.body)
		if next.parts == nil && !r.unordered() {
			break
		}
	}
	for _, request := range r.requests {
		request.seal()
	}
	return nil
}

// unordered reports whether any request may overtake any other.
func (r *round) unordered() bool {
	return r.t.Unordered && !r.t.KeepKeyOrder && r.t.State.Ticket == 0 && !r.hasGapRecords()
}

// add joins next to the last request of its series, or to any if it has none, or gives it a connection. It returns false if next must wait.
func (r *round) add(next *request) bool {
	var related []*request
	for _, earlier := range r.requests {
		if earlier.sharesSeries(next) {
			related = append(related, earlier)
		}
	}
	if len(related) > 1 && !r.unordered() {
		return false
	}
	if len(related) > 0 && related[len(related)-1].join(next) {
		return true
	}
	if len(related) == 0 && slices.ContainsFunc(r.requests, func(earlier *request) bool { return earlier.join(next) }) {
		return true
	}
	independent := next.parts != nil && len(related) == 0 || len(r.requests) == 0
	if !independent && !r.unordered() || len(r.requests) >= r.d.width.get() {
		return false
	}
	r.requests = append(r.requests, next)
	return true
}

// Send waits for all responses. It returns the error of the first request that has failed.
func (r *round) Send() (n int, err error) {
	if len(r.requests) == 0 {
		return len(r.slots), nil
	}
	var others sync.WaitGroup
	for _, request := range r.requests[1:] {
		others.Go(request.exchange)
	}
	r.requests[0].exchange()
	others.Wait()
	r.countWire()

	overloaded := 0
	for _, request := range r.requests {
		failure := request.settle()
		if mayBeOverload(failure) {
			overloaded++
		}
		if request.sent == 0 && len(r.requests) > 1 { // or it would be in doubt, like any before a stored one
			request.mark(forward.Refused)
		}
		if failure != nil && err == nil && len(request.members) == 1 && len(r.slots) > 1 {
			request.members[0].slot.Err = failure // so that the Core need not search for it
		}
		err = cmp.Or(err, failure)
	}
	r.d.width.adapt(len(r.requests), overloaded)
	return len(r.slots), err
}

// mayBeOverload reports whether fewer requests at a time could avoid an error.
func mayBeOverload(err error) bool {
	if suspect, ok := errors.AsType[*forward.SuspectError](err); ok {
		return !suspect.Definite
	}
	return err != nil && forward.Rejection(err) == nil
}

func (r *round) countWire() {
	wire, shrunk := 0, false
	for _, request := range r.requests {
		r.d.CountWire(request.sent * len(request.call.body))
		wire += len(request.call.body)
		shrunk = shrunk || len(request.call.body) < request.size || request.joined()
	}
	if shrunk {
		r.t.WireBytes += wire
	}
}

// Wait implements forward.Request. Send has the responses.
func (r *round) Wait() {}

// Settle implements forward.Request.
func (r *round) Settle() forward.Response { return forward.Response{KeyOrder: r.unordered()} }
