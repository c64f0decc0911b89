package http

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/delivery/forward"
)

// This file settles a request whose 2xx response reports failures. The bulk API of OpenSearch and Elasticsearch has one
// item for each action, in their order. Other reports, such as OTLP's, do not say which part has failed, and allow no retry.

var actionLine = regexp.MustCompile(`^\s*\{\s*"(index|create|update|delete)"\s*:\s*\{`)

// An action is a part of a bulk request: a line, and except for "delete" the next one.
type action struct {
	name string
	text []byte
}

// splitActions returns nil unless the body is a bulk request.
func splitActions(body []byte) (actions []action) {
	for len(bytes.TrimSpace(body)) > 0 {
		match := actionLine.FindSubmatch(body)
		if match == nil {
			return nil
		}
		name := string(match[1])
		_, rest, _ := bytes.Cut(body[len(match[0]):], []byte("\n"))
		if name != "delete" {
			_, rest, _ = bytes.Cut(rest, []byte("\n"))
		}
		actions, body = append(actions, action{name, body[:len(body)-len(rest)]}), rest
	}
	return actions
}

// plainBody returns the body without its encoding, or nil if that is not possible.
func (c *call) plainBody() []byte {
	if c.header["Content-Encoding"] == nil {
		return c.body
	}
	in, err := gzip.NewReader(bytes.NewReader(c.body))
	if err != nil {
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(in, forward.MaxPlainBody))
	if err != nil || len(body) == forward.MaxPlainBody {
		return nil
	}
	return body
}

// A remainder is what a bulk API has not stored of a message with several actions. Such a message has a request of its own.
// To the forward.Core its outcome is unknown, so if the remainder is forgotten, the repeat is reported.
type remainder struct {
	key     string // of idempotency, of the whole request
	missing []int  // indexes of actions
	certain bool   // no attempt may have stored one of them
}

// resume leaves out the actions that earlier attempts have stored, and reports whether there are any.
func (r *request) resume() bool {
	known, _ := r.d.remainders.Load(r.t.Source)
	rest, _ := known.(*remainder)
	if rest == nil || rest.key != r.key {
		return false
	}
	actions := splitActions(r.call.plainBody())
	r.rest, r.call.body, r.slots[0].FirstCopy = rest, nil, rest.certain
	for _, i := range rest.missing {
		r.call.body = append(r.call.body, actions[i].text...)
	}
	if r.call.header["Content-Encoding"] != nil {
		r.call.compress()
	}
	return true
}

// judgeReport gives each message its own outcome.
func (r *request) judgeReport(resp *response) error {
	body, sent := r.call.plainBody(), r.sentSlots()
	actions := splitActions(body)
	known := actions != nil || otlpPath.MatchString(r.call.url.Path)
	itemized := actions != nil && len(actions) == len(resp.items) && slices.Max(resp.items) > 0
	echoed := !known && resp.items == nil && strings.HasPrefix(resp.failure, `"errors"`) && bytes.Contains(body, []byte(`"errors"`))
	switch {
	case itemized && len(sent) == 1:
		r.judgeActions(resp, sent[0], actions)
	case itemized && len(sent) == len(actions):
		for i, slot := range sent {
			slot.Status, slot.Err = forward.Stored, r.itemError(resp, i, actions[i], slot)
			if slot.Err != nil {
				slot.Status = forward.Refused
			}
		}
	case resp.cutOff && known:
		r.mark(forward.Unknown)
		return fmt.Errorf("%w, but the body that says what is stored is incomplete", resp)
	case resp.failure == "" || echoed:
		r.mark(forward.Stored)
	default:
		err := &forward.RejectedError{Reason: resp.text + " and " + r.d.client.printable(resp.failure) + replayWarning}
		for _, slot := range sent {
			slot.Status, slot.Err = forward.Refused, err
		}
		sent[len(sent)-1].Status = forward.Unknown // so that it is reported if any of them is sent again
	}
	return nil
}

const replayWarning = "; a replay also repeats the part that is stored"

// judgeActions settles a message with any number of actions. It is rejected only when none is left that a retry may store.
func (r *request) judgeActions(resp *response, slot *forward.Slot, actions []action) {
	rest := &remainder{key: r.key, certain: slot.FirstCopy}
	var failure error
	for i, a := range actions {
		err := r.itemError(resp, i, a, slot)
		if err == nil {
			continue
		}
		if failure == nil || finality(err) < finality(failure) {
			failure = err
		}
		if r.rest != nil {
			i = r.rest.missing[i]
		}
		rest.missing = append(rest.missing, i)
	}
	switch {
	case failure == nil:
		r.mark(forward.Stored)
	case r.rest == nil && len(rest.missing) == len(actions):
		slot.Status, slot.Err = forward.Refused, failure
	default:
		if rejected := forward.Rejection(failure); rejected != nil {
			rejected.Reason += replayWarning
		}
		slot.Status, slot.Err = forward.Unknown, failure
		r.d.remainders.Store(r.t.Source, rest)
	}
}

// finality orders the results of itemError by how soon they make a dead letter.
func finality(err error) int {
	switch {
	case forward.Rejection(err) != nil:
		return 2
	case errors.As(err, new(*forward.SuspectError)):
		return 1
	}
	return 0
}

// itemError returns nil if action i, which belongs to the message of slot, is stored.
func (r *request) itemError(resp *response, i int, a action, slot *forward.Slot) error {
	status := int(resp.items[i])
	if status == 0 || status == http.StatusConflict && a.name == "create" && !slot.FirstCopy { // by an earlier attempt
		return nil
	}
	err := fmt.Errorf("%s, but has not stored a document: %s", resp.text, cmp.Or(r.d.client.printable(resp.causes[i]), http.StatusText(status)))
	switch {
	case status == http.StatusTooManyRequests:
		return &forward.BusyError{After: forward.BusyPause, Err: err}
	case status >= http.StatusInternalServerError, status == http.StatusUnauthorized, status == http.StatusRequestTimeout:
		return err
	case status == http.StatusForbidden, status == http.StatusNotFound:
		return &forward.SuspectError{Err: err, Shared: true, Settings: "the index, its blocks and the user's rights"}
	}
	return &forward.RejectedError{Reason: err.Error()}
}
