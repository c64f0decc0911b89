package http

import (
	"fmt"
	"net/http"
	"time"

	"github.com/sluicemq/sluice/internal/forward"
)

// largeBody is a size from which a server may close the connection in place of a 413.
const largeBody = 64 << 10

// A request is the forward.Request of one POST.
type request struct {
	*publisher
	call       call
	slots      []forward.Slot
	plainBytes int       // of the body before compression
	ticketed   bool      // it moves a cursor
	ownType    bool      // the body has chosen a media type that a server for JSON rejects
	triedAt    time.Time // when a trial has written it
}

// Send waits for the response.
func (r *request) Send() (n int, err error) {
	d := r.d
	if r.slots[0].Remembered {
		return 1, nil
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
	if err == nil {
		return len(r.slots), r.judge(resp)
	}
	if sent > 0 {
		forward.Mark(r.slots, forward.Unknown)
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
	forward.Mark(r.slots, forward.Refused)
	switch {
	case v == stored:
		forward.Mark(r.slots, forward.Stored)
		d.verified.record(nil)
		return nil
	case resp.status == http.StatusServiceUnavailable && resp.header["Retry-After"] != nil && !d.url.Input && !resp.fromInput():
		return resp // a quota; a sidecar's input also responds so if it may have stored the messages
	case v == unknown:
		forward.Mark(r.slots, forward.Unknown)
		return resp
	case v == refused:
		return resp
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
