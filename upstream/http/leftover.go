package http

import (
	"fmt"

	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

// This file settles a request that the server has stored except for records that it calls bad. Nothing of it is sent again.
// Its leftover becomes one dead letter, in the place of its first message. The cursor therefore cannot pass the others
// before that is kept.

const (
	replayWarning = "; a replay also repeats the part that is stored"
	// conflictWarning comes first, because a long reason is cut off.
	conflictWarning = "has a conflict or a missing document, so a replay may undo later writes: "
)

// takesWord reports whether a response that does not name the bad records settles the request. Otherwise that is halved.
func (r *request) takesWord(resp *response) bool {
	switch {
	case resp.Outcome == httpapi.ProbablyPartlyRejected && !r.t.Proven():
		return false
	case len(r.members) == 1:
		return true
	}
	return !r.t.KeepKeyOrder && (!r.t.LeftoversFull || r.mayDiscard(resp))
}

// mayDiscard reports whether the producer has only been spared a response after which it would have dropped the request.
// A server that refuses everything must not destroy a backlog, which shows in requests that are joined or were halved.
func (r *request) mayDiscard(resp *response) bool {
	wentAlone := len(r.members) == 1 && !r.t.Searching
	return r.target != "" && (resp.Outcome != httpapi.ProbablyPartlyRejected || wentAlone)
}

// keepRequest makes the whole request the leftover.
func (r *request) keepRequest(resp *response) {
	rejection := &forward.RejectedError{Reason: resp.text + replayWarning, Letter: forward.Letter{Final: true, Discardable: r.mayDiscard(resp)}}
	rejected := r.members
	if len(r.members) > 1 {
		rejection.Reason = fmt.Sprintf("%s; that concerns %d messages which were sent as one%s", resp.text, len(r.members), replayWarning)
	}
	if r.t.KeepsContent && (len(r.members) > 1 || r.dated) { // a replay must give the stored points the same times
		rejection.Content, rejected = r.content(), r.members[:1]
	}
	r.mark(forward.Stored)
	for _, m := range rejected {
		m.slot.Status, m.slot.Err, m.slot.Partial = forward.Unknown, rejection, true
	}
}

func (r *request) content() *forward.Content {
	return &forward.Content{Body: r.call.body, Encoding: r.call.header.Get("Content-Encoding")}
}

// leftoverOf returns the rejection of the records that the server has named as bad, or nil if there are none.
func (r *request) leftoverOf(rest *remainder) *forward.RejectedError {
	if rest == nil || rest.bad == nil {
		return nil
	}
	letter := forward.Letter{Content: &forward.Content{Body: rest.bad}, Final: true, Conflict: rest.conflict, Discardable: r.target != ""}
	if rest.conflict {
		return &forward.RejectedError{Reason: conflictWarning + rest.badReason, Letter: letter}
	}
	return &forward.RejectedError{Reason: rest.badReason, Letter: letter}
}

// mergeLeftovers gathers the bad records of joined requests in the letter of the first that has any. Those that are not
// safe to replay have a letter of their own.
func (r *request) mergeLeftovers() {
	firsts := map[bool]*forward.RejectedError{}
	for _, m := range r.members {
		rejection := forward.Rejection(m.slot.Err)
		if rejection == nil || !rejection.Final {
			continue
		}
		first := firsts[rejection.Conflict]
		if first == nil {
			firsts[rejection.Conflict] = rejection
			continue
		}
		first.Content.Body = append(first.Content.Body, rejection.Content.Body...)
		m.slot.Status, m.slot.Err = forward.Stored, nil
	}
}
