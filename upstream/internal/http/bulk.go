package http

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"

	"github.com/sluicemq/sluice/internal/delivery/forward"
	"github.com/sluicemq/sluice/internal/delivery/httpapi"
)

// This file settles a bulk request of which some actions have failed.

const replayWarning = "; a replay also repeats the part that is stored"

// judgeItems gives each message its own outcome. It returns an error if the actions do not correspond to the messages.
func (r *request) judgeItems(resp *response) error {
	if len(r.members) == 1 {
		r.judgeActions(resp, r.members[0], resp.Items)
		return nil
	}
	actions := 0
	for _, m := range r.members {
		actions += m.actions
	}
	if actions != len(resp.Items) {
		r.mark(forward.Unknown)
		return classify(resp.but("has not stored all documents"), indexSettings)
	}
	items := resp.Items
	for _, m := range r.members {
		r.judgeActions(resp, m, items[:m.actions])
		items = items[m.actions:]
	}
	return nil
}

// judgeActions settles a message with any number of actions. Its error is the one that a retry most likely cures.
func (r *request) judgeActions(resp *response, m member, items []httpapi.Item) {
	slot := m.slot
	rest := &remainder{key: m.key, offset: slot.Offset, certain: slot.FirstCopy}
	var mildest httpapi.Item
	for i, item := range items {
		if isStored(item, slot) {
			continue
		}
		if rest.missing == nil || finality(item) < finality(mildest) {
			mildest = item
		}
		if m.rest != nil {
			i = m.rest.missing[i]
		}
		rest.missing = append(rest.missing, i)
	}
	switch {
	case rest.missing == nil:
		r.markMember(m, forward.Stored)
	case m.rest == nil && len(rest.missing) == len(items):
		slot.Status, slot.Err = forward.Refused, r.itemError(resp, mildest, "")
	default:
		slot.Status, slot.Err = forward.Unknown, r.itemError(resp, mildest, replayWarning)
		slot.Partial = len(rest.missing) < len(items)
		r.memory().setRemainder(m, rest)
	}
}

// isStored reports whether this attempt or an earlier one has stored an action of the slot's message.
func isStored(item httpapi.Item, slot *forward.Slot) bool {
	return item.Status == 0 || item.Exists && !slot.FirstCopy
}

// finality orders failed items by how soon they make a dead letter.
func finality(item httpapi.Item) int {
	err := classify(&response{status: item.Status}, "")
	suspect, isSuspect := errors.AsType[*forward.SuspectError](err)
	switch {
	case forward.Rejection(err) != nil:
		return 3
	case isSuspect && suspect.Definite:
		return 2
	case isSuspect:
		return 1
	}
	return 0
}

// itemError classifies a failed item like a response with its status.
func (r *request) itemError(resp *response, item httpapi.Item, warning string) error {
	cause := cmp.Or(r.d.client.quote(item.Cause), http.StatusText(item.Status))
	text := fmt.Sprintf("%s, but has not stored a document: %s%s", resp.text, cause, warning)
	return classify(&response{status: item.Status, text: text}, indexSettings)
}
