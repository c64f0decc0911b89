package http

import (
	"fmt"
	"net/http"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

// largeBody is a size from which a server may close the connection in place of a 413.
const largeBody = 64 << 10

// A request is one POST or PUT of a round.
type request struct {
	*publisher
	call     call
	members  []member
	parts    []*httpapi.Part // one for each member, or nil if it cannot be joined
	series   map[series]bool // of the parts
	edge     string          // from which they come
	span     httpapi.Span    // of the parts
	covered  int             // messages that it was made from, the remembered ones among them too
	size     int             // that it counts against the sizeLimit
	ticketed bool            // it moves a cursor
	triedAt  time.Time       // when a trial has written it
	target   string          // see relayTarget; empty unless it replays a request
	key      string          // of idempotency
	source   string          // its name
	dated    bool            // points in it have been given a time

	// The results of client.do.
	resp *response
	sent int
	err  error
}

// A member is a message in the body of a request.
type member struct {
	slot        *forward.Slot
	fingerprint int64      // if it can be joined
	key         string     // of the request that it had before resume and join
	rest        *remainder // that is sent in place of the whole message, or nil
	actions     int        // of a bulk API, if the request has several members

	logOffset int64
	writes    []httpapi.Write // in the body, if any has an id
}

// mark gives the messages in the body one outcome.
func (r *request) mark(status forward.Status) {
	for _, m := range r.members {
		r.markMember(m, status)
	}
}

func (r *request) markMember(m member, status forward.Status) {
	if status == forward.Stored {
		r.recordWrites(m, nil)
	}
	switch {
	case m.rest == nil:
	case status == forward.Stored:
		r.finishMember(m, m.rest)
		return
	case status == forward.Unknown:
		m.rest.certain = false
	default:
		status, m.slot.Divided = forward.Unknown, true // a part of the message is stored
	}
	m.slot.Status, m.slot.Err = status, nil
}

// finishMember settles a message of which no record is missing any more. rest may have bad ones.
func (r *request) finishMember(m member, rest *remainder) {
	r.setRemainder(m, nil)
	m.slot.Status, m.slot.Err = forward.Stored, nil
	if leftover := r.leftoverOf(rest); leftover != nil {
		m.slot.Status, m.slot.Err, m.slot.Partial = forward.Unknown, leftover, true
	}
}

// exchange waits for the response. It may run beside that of other requests.
func (r *request) exchange() {
	if r.t.Trial {
		r.call.before = r.stayIdle
	}
	began := time.Now()
	r.resp, r.sent, r.err = r.d.client.do(r.ctx, r.call)
	if r.err == nil && r.resp.ok() {
		r.d.latency.record(time.Since(began))
	}
}

// settle completes the slots, and returns the error of the request as a whole, or nil.
func (r *request) settle() error {
	d, resp, err := r.d, r.resp, r.err
	if r.sent > 0 && (err != nil || resp.lostByProxy()) {
		r.noteUnanswered()
	}
	if err == nil && r.ticketed && resp.ok() && !resp.fromInput() {
		err = fmt.Errorf("%w, but is not the sidecar that has opened the cursor", resp)
	}
	if err == nil && r.target != "" {
		resp.text = d.client.quote(r.target) + ": " + resp.text
	}
	if err == nil && resp.ok() {
		err = r.checkPage(resp)
	}
	if err == nil {
		return r.judge(resp)
	}
	if r.sent > 0 {
		r.mark(forward.Unknown)
	}
	d.verified.record(err)
	if r.sent == 0 || !forward.ClosedByPeer(err) {
		return err
	}
	if len(r.call.body) > largeBody {
		d.size.exceeded(len(r.members), r.size)
		err = fmt.Errorf("%w, after %d bytes from offset %d of %s", err, len(r.call.body), r.members[0].slot.Offset, r.t.Source.Topic)
	}
	closed := &forward.ClosedError{Err: err, After: time.Since(r.triedAt), Letter: r.letter(true)}
	closed.Tried = !r.triedAt.IsZero() && d.client.serverResponds(r.ctx, r.call.url.Host)
	return closed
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
	if r.joined() && r.t.KeepsContent {
		defer r.mergeLeftovers()
	}
	if !resp.ok() && resp.Outcome != httpapi.Confirmed { // a failure may concern only something optional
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
	resp = resp.but(resp.Reason + health.Because(r.d.client.quote(resp.Text)))
	if resp.Outcome != httpapi.PartlyRejected || !r.takesWord(resp) {
		return r.refusal(resp)
	}
	r.keepRequest(resp)
	return nil
}

func (r *request) judgeFailure(resp *response) error {
	partly := resp.Outcome == httpapi.PartlyRejected || resp.Outcome == httpapi.ProbablyPartlyRejected
	switch {
	case r.hasGapRecords():
	case resp.Outcome == httpapi.Itemized:
		return r.judgeItems(resp)
	case partly && r.takesWord(resp):
		r.keepRequest(r.withDoubt(resp))
		return nil
	}
	if r.storedNothing(resp) {
		r.mark(forward.Refused)
	} else {
		r.mark(forward.Unknown)
	}
	if resp.tooLarge() || (r.mayExceedLimit(resp) && !partly) {
		r.d.size.exceeded(len(r.members), r.size)
	}
	return r.refusal(r.withDoubt(resp))
}

// withDoubt says in a response if a server with a time window may have refused a mere repeat.
func (r *request) withDoubt(resp *response) *response {
	if resp.Ordered && resp.Invalid && !r.members[0].slot.FirstCopy {
		resp.text += "; an earlier attempt may have stored it"
	}
	return resp
}

// refusal returns the error for a response that concerns the whole request.
func (r *request) refusal(resp *response) error {
	deniesAccess := resp.status == http.StatusUnauthorized || resp.aboutURL() // which must not end the retries of a dead letter
	letter := r.letter(!resp.ok() && (!resp.findsFault() || (r.t.Once && deniesAccess)))
	switch {
	case r.hasGapRecords() && !r.d.url.Input && resp.wantsOnlyData():
		return forward.ErrUnwanted
	case r.d.url.Input && !r.d.url.PerMessage && resp.fromInput() && resp.status == http.StatusForbidden: // it denies only topics and users
		return fmt.Errorf("%w; the queue waits; check %s", resp, accessSettings)
	case r.target != "" && resp.status == http.StatusUnauthorized && !resp.fromInput() && r.t.Proven(): // it may lack its tenant
		r.memory().unauthorized = !r.t.Probe
		e := suspect(resp, relaySettings)
		e.MayBeLogin = true
		e.Definite = false // for a replay, since the login may be the cause
		return withLetter(e, letter)
	case r.target != "":
		return withLetter(classify(resp, relaySettings), letter)
	case resp.aboutURL():
		return withLetter(classify(resp, accessSettings), letter)
	}
	return withLetter(classify(resp, formatSettings), letter)
}

// letter says how the request is to be kept if it has one message. transient means that its sender would repeat it.
func (r *request) letter(transient bool) forward.Letter {
	letter := forward.Letter{Retry: transient && r.target != ""}
	if rest := r.members[0].rest; (rest != nil || r.dated) && len(r.members) == 1 {
		letter.Content, letter.Bad = r.content(), r.leftoverOf(rest)
	}
	return letter
}
