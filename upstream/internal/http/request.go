package http

import (
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/delivery/forward"
	"github.com/sluicemq/sluice/internal/delivery/httpapi"
)

// largeBody is a size from which a server may close the connection in place of a 413.
const largeBody = 64 << 10

// A request is the forward.Request of one POST.
type request struct {
	*publisher
	call       call
	slots      []forward.Slot
	plainBytes int        // of the body before compression
	ticketed   bool       // it moves a cursor
	triedAt    time.Time  // when a trial has written it
	target     string     // see relayTarget; empty unless it replays a request
	key        string     // of idempotency, before resume
	rest       *remainder // that it carries in place of the whole message, or nil
}

// sentSlots returns the slots of the messages in the body.
func (r *request) sentSlots() (sent []*forward.Slot) {
	for i := range r.slots {
		if !r.slots[i].Remembered {
			sent = append(sent, &r.slots[i])
		}
	}
	return sent
}

// mark gives the messages in the body one outcome.
func (r *request) mark(status forward.Status) {
	switch {
	case status == forward.Stored:
		r.setRemainder(nil)
	case r.rest == nil:
	case status == forward.Unknown:
		r.rest.certain = false
	default:
		status = forward.Unknown // a part of the message is stored
	}
	for _, slot := range r.sentSlots() {
		slot.Status = status
	}
}

// Send waits for the response.
func (r *request) Send() (n int, err error) {
	d := r.d
	if r.slots[0].Remembered {
		return len(r.slots), nil
	}
	if r.t.Trial {
		r.call.before = r.stayIdle
	}
	resp, sent, err := d.client.do(r.ctx, r.call)
	d.CountWire(sent * len(r.call.body))
	if len(r.call.body) < r.plainBytes {
		r.t.WireBytes += len(r.call.body)
	}
	if err == nil && r.ticketed && resp.ok() && !resp.fromInput() {
		err = fmt.Errorf("%w, but is not the sidecar that has opened the cursor", resp)
	}
	if err == nil && r.target != "" {
		resp.text = d.client.printable(r.target) + ": " + resp.text
	}
	if err == nil && resp.ok() {
		err = r.checkPage(resp)
	}
	if err == nil {
		return len(r.slots), r.judge(resp)
	}
	if sent > 0 {
		r.mark(forward.Unknown)
	}
	d.verified.record(err)
	if sent == 0 || !forward.ClosedByPeer(err) {
		return len(r.slots), err
	}
	if len(r.call.body) > largeBody {
		d.size.exceeded(len(r.slots), r.plainBytes)
		err = fmt.Errorf("%w, after %d bytes from offset %d of %s", err, len(r.call.body), r.slots[0].Offset, r.t.Source.Topic)
	}
	return len(r.slots), &forward.ClosedError{Err: err, After: time.Since(r.triedAt), Tried: !r.triedAt.IsZero() && d.client.serverResponds(r.ctx, r.call.url.Host)}
}

// stayIdle begins a trial, unless the connection ends first.
func (r *request) stayIdle(c *conn) {
	select {
	case <-c.readable:
	case <-r.ctx.Done():
	case <-time.After(r.t.Idle):
		r.triedAt = time.Now()
	}
}

// judge completes the slots, and returns the error that ends the batch, or nil.
func (r *request) judge(resp *response) error {
	if !resp.ok() {
		return r.judgeFailure(resp)
	}
	r.d.size.grow()
	r.d.verified.record(nil)
	switch resp.Outcome {
	case httpapi.Confirmed, httpapi.WebPage: // checkPage has accepted it
		r.mark(forward.Stored)
		return nil
	case httpapi.Itemized:
		return r.judgeItems(resp)
	}
	r.mark(forward.Unknown)
	resp = resp.but(r.d.client.printable(resp.Reason))
	if resp.Outcome == httpapi.PartlyRejected {
		return &forward.RejectedError{Reason: resp.text + replayWarning}
	}
	return r.refusal(resp)
}

func (r *request) judgeFailure(resp *response) error {
	if r.storedNothing(resp) {
		r.mark(forward.Refused)
	} else {
		r.mark(forward.Unknown)
	}
	if resp.tooLarge() {
		r.d.size.exceeded(len(r.slots), r.plainBytes)
	}
	return r.refusal(resp)
}

// refusal returns the error for a response that concerns the whole request.
func (r *request) refusal(resp *response) error {
	switch {
	case r.hasGapRecords() && !r.d.url.Input && resp.wantsOnlyData():
		return forward.ErrUnwanted
	case r.target != "":
		return classify(resp, relaySettings)
	case resp.aboutURL():
		return classify(resp, accessSettings)
	}
	return classify(resp, formatSettings)
}

// Wait implements forward.Request. Send has the response.
func (r *request) Wait() {}

// Settle implements forward.Request.
func (r *request) Settle() forward.Response { return forward.Response{} }
