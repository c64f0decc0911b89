package http

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"

	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

// This file settles a request whose response has an outcome for each record, such as a bulk request's actions.

var errUnread = fmt.Errorf("%w: the server has stopped reading at a bad record", forward.ErrNextTrial)

// judgeItems gives each message its own outcome. It returns an error if the records do not correspond to the messages.
func (r *request) judgeItems(resp *response) error {
	if len(r.members) == 1 {
		r.judgeRecords(resp, r.members[0], resp.Items)
		return nil
	}
	actions := 0
	for _, m := range r.members {
		actions += m.actions
	}
	if actions != len(resp.Items) {
		r.mark(forward.Unknown)
		return classify(resp.but("has not stored all records"), indexSettings)
	}
	items := resp.Items
	for _, m := range r.members {
		r.judgeRecords(resp, m, items[:m.actions])
		items = items[m.actions:]
	}
	return nil
}

// judgeRecords settles a message with any number of records. Its error is the one that a retry most likely cures.
func (r *request) judgeRecords(resp *response, m member, items []httpapi.Item) {
	r.recordWrites(m, items)
	rest := &remainder{key: m.key, offset: m.slot.Offset, certain: m.slot.FirstCopy}
	if m.rest != nil {
		rest.bad, rest.badReason, rest.conflict = slices.Clip(m.rest.bad), m.rest.badReason, m.rest.conflict
	}
	var mildest httpapi.Item
	var missing []byte
	stored := 0
	for i, item := range items {
		switch {
		case isStored(item, m.slot):
			stored++
		case item.Bad:
			rest.bad, rest.badReason = append(rest.bad, item.Record...), r.describeItem(resp, item)
			rest.conflict = rest.conflict || item.Status == http.StatusConflict || item.Status == http.StatusNotFound
		default:
			if rest.missing == nil || finality(item) < finality(mildest) {
				mildest = item
			}
			if m.rest != nil {
				i = m.rest.missing[i]
			}
			rest.missing, missing = append(rest.missing, i), append(missing, item.Record...)
		}
	}
	untouched := m.rest == nil && len(rest.missing) == len(items)
	switch {
	case rest.missing == nil:
		r.finishMember(m, rest)
		r.keepWhole(m, stored == 0)
	case untouched && mildest.Unread:
		m.slot.Status, m.slot.Err = forward.Refused, nil
	case untouched:
		m.slot.Status, m.slot.Err = forward.Refused, r.itemError(resp, mildest, forward.Letter{})
	default:
		m.slot.Status, m.slot.Divided = forward.Unknown, true
		m.slot.Err = r.itemError(resp, mildest, forward.Letter{Content: &forward.Content{Body: missing}, Bad: r.leftoverOf(rest)})
		r.setRemainder(m, rest)
	}
	m.slot.Partial = stored > 0 && !m.slot.Stored()
}

// keepWhole lets the dead letter of a message that is bad as a whole be that message, as its producer has sent it.
func (r *request) keepWhole(m member, allBad bool) {
	if rejection := forward.Rejection(m.slot.Err); rejection != nil && allBad && m.rest == nil && !r.joined() {
		m.slot.Status, rejection.Content = forward.Refused, nil
	}
}

// isStored reports whether this attempt or an earlier one has stored a record of the slot's message.
func isStored(item httpapi.Item, slot *forward.Slot) bool {
	return (item.Status == 0 && !item.Unread) || (item.Exists && !slot.FirstCopy)
}

// finality orders failed items by how soon they make a dead letter.
func finality(item httpapi.Item) int {
	resp := &response{status: item.Status}
	switch {
	case item.Unread, resp.isOutage():
		return 0
	case resp.tooLarge():
		return 3
	case resp.findsFault():
		return 2
	}
	return 1
}

func (r *request) describeItem(resp *response, item httpapi.Item) string {
	if !resp.ok() {
		return resp.text
	}
	return fmt.Sprintf("%s, but has not stored a document: %s", resp.text, cmp.Or(r.d.client.quote(item.Cause), http.StatusText(item.Status)))
}

// itemError classifies a failed item like a response with its status. Shippers repeat an item that is not known to be bad.
func (r *request) itemError(resp *response, item httpapi.Item, letter forward.Letter) error {
	if item.Unread {
		return errUnread
	}
	letter.Retry = r.target != ""
	return withLetter(classify(&response{status: item.Status, text: r.describeItem(resp, item)}, indexSettings), letter)
}
