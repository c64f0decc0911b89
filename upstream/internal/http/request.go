package http

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/delivery/forward"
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
	ownType    bool       // the body has chosen a media type that a server for JSON rejects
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
	case r.rest == nil:
	case status == forward.Stored:
		r.d.remainders.Delete(r.t.Source)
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
		d.size.record(tooLarge, len(r.slots), r.plainBytes)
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
	d := r.d
	v := verdictOf(resp, r.ownType)
	d.size.record(v, len(r.slots), r.plainBytes)
	r.mark(forward.Refused)
	if len(r.slots) > 1 && strings.Contains(resp.text, "partial write") { // InfluxDB has stored the good lines
		r.mark(forward.Unknown)
	}
	switch {
	case v == stored:
		d.verified.record(nil)
		if !r.ticketed && (resp.failure != "" || resp.cutOff || resp.items != nil) {
			return r.judgeReport(resp)
		}
		r.mark(forward.Stored)
		return nil
	case resp.status == http.StatusServiceUnavailable && resp.header["Retry-After"] != nil && !d.url.Input && !resp.fromInput():
		return resp // a quota; a sidecar's input also responds so if it may have stored the messages
	case v == unknown:
		r.mark(forward.Unknown)
		return resp
	case r.target != "" && (v == suspect && resp.aboutURL() || resp.status == http.StatusMethodNotAllowed):
		return &forward.SuspectError{Err: resp, Shared: true, Settings: "the credentials, url, and the path that the producer adds"}
	case r.hasGapRecords() && !d.url.Input && (v == suspect && !resp.aboutURL() || resp.fromInput() && resp.status == http.StatusForbidden):
		return forward.ErrUnwanted // as at another sidecar's relay path
	case v == refused:
		return resp
	case r.target != "": // the producer has chosen the whole request, and would not repeat it either
		r.slots[0].Err = &forward.RejectedError{Reason: resp.text}
		return r.slots[0].Err
	case v == tooLarge:
		return &forward.RejectedError{Reason: resp.text}
	case resp.status == http.StatusForbidden:
		return &forward.SuspectError{Err: resp, Shared: true, Settings: "the credentials and url"}
	case resp.aboutURL() && !d.url.PerMessage: // no message can be at fault
		return resp
	}
	return &forward.SuspectError{Err: resp, Settings: "url, format, content_encoding and headers"}
}

// Wait implements forward.Request. Send has the response.
func (r *request) Wait() {}

// Settle implements forward.Request.
func (r *request) Settle() forward.Response { return forward.Response{} }
