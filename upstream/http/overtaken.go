package http

import (
	"cmp"
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

// This file keeps a write of a document from undoing a later one. That can get through first as a probe, in the same request,
// or while the earlier one is a dead letter. The earlier one then stays a dead letter until an operator replays it.

const overtakenReason = "a later write with the same document id may be stored"

// history returns that of the batch's route.
func (p *publisher) history() *writeHistory {
	h, _ := forward.Shared(cmp.Or(p.t.Preferred, p.d.Ledger()), "http writes", newWriteHistory) // it never fails
	return h
}

// beginWrites waits until the batch may look up and send writes. It holds that right until Close.
func (p *publisher) beginWrites() error {
	if p.weight > 0 {
		return nil
	}
	weight := int64(1)
	if p.t.Automatic {
		weight = allSenders
	}
	err := p.history().sending.Acquire(p.ctx, weight)
	if err == nil {
		p.weight = weight
	}
	return err
}

// findWrites gives each member its writes, if any of them has an id. ms are the messages that the request was made from.
func (r *request) findWrites(ms []message.Message) error {
	if r.d.url.Input {
		return nil
	}
	writes := r.call.api.Writes(r.d.client.asReceived(r.call))
	if writes != nil && r.t.Source.Spooled() {
		r.history().watch(queueOf(r.t.Source), ms[0].PhysicalOffset)
	}
	switch {
	case !slices.ContainsFunc(writes, func(w httpapi.Write) bool { return w.ID != "" }):
		return nil
	case len(r.members) == 1:
		r.members[0].writes = writes
	case len(r.members) == len(writes): // a raw batch
		for i := range r.members {
			r.members[i].writes = writes[i : i+1]
		}
	}
	return r.beginWrites()
}

// isOvertaken reports whether sending a write could undo a later one.
func (r *request) isOvertaken(m *member, w httpapi.Write) bool {
	switch {
	case w.ID == "":
		return false
	case r.t.Automatic:
		return r.history().mayBeOvertaken(queueOf(r.t.Source), w, m.logOffset)
	}
	return r.t.Source.Spooled() && r.history().overtaken(r.source, w, m.logOffset)
}

// firstOvertaken returns the first member that has such a write, or nil.
func (r *request) firstOvertaken() *member {
	for i := range r.members {
		m := &r.members[i]
		if slices.ContainsFunc(m.writes, func(w httpapi.Write) bool { return r.isOvertaken(m, w) }) {
			return m
		}
	}
	return nil
}

// leaveOutOvertaken moves such writes of the only member to the bad records of its remainder. It returns the rejection of
// the message if nothing else is left to send.
func (r *request) leaveOutOvertaken() error {
	m := &r.members[0]
	records := r.call.api.Records(r.d.client.asReceived(r.call))
	rest := remainder{key: m.key, offset: m.slot.Offset, certain: m.slot.FirstCopy}
	earlier := r.remainderOf(m)
	if earlier != nil {
		rest, rest.missing = *earlier, nil
	}
	var overtaken []byte
	for i := range min(len(records), len(m.writes)) {
		switch {
		case earlier != nil && !earlier.misses(i):
		case r.isOvertaken(m, m.writes[i]):
			overtaken = append(overtaken, records[i]...)
		default:
			rest.missing = append(rest.missing, i)
		}
	}
	if rest.missing == nil || len(records) != len(m.writes) {
		rejection := &forward.RejectedError{Reason: conflictWarning + overtakenReason}
		if earlier != nil && len(records) == len(m.writes) {
			rejection.Content, rejection.Bad = &forward.Content{Body: overtaken}, r.leftoverOf(earlier)
		}
		return rejection
	}
	if overtaken != nil {
		rest.bad, rest.badReason, rest.conflict = slices.Concat(rest.bad, overtaken), overtakenReason, true
		r.setRemainder(*m, &rest)
	}
	return nil
}

// recordWrites adds the stored writes of a member to the history. items has the outcome of each, or is nil if all are stored.
func (r *request) recordWrites(m member, items []httpapi.Item) {
	if m.writes == nil || items != nil && len(items) != len(m.writes) {
		return
	}
	h, failed := r.history(), map[string]bool{}
	for i, w := range m.writes {
		switch {
		case w.ID == "":
		case items != nil && !isStored(items[i], m.slot):
			failed[w.ID] = true
		case failed[w.ID]: // it is later than a write of its own message
			h.record(r.source, w, m.logOffset+1)
		default:
			h.record(r.source, w, m.logOffset)
		}
	}
}
