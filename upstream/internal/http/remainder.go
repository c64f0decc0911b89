package http

import (
	"cmp"
	"slices"

	"github.com/sluicemq/sluice/internal/delivery/httpapi"
)

// maxRemainders bounds the remainders of a source: that of its first message, and those of messages sent ahead.
const maxRemainders = 128

// A remainder is what a bulk API has not stored of a message with several actions. Such a message has a request of its own.
// To the forward.Core its outcome is unknown, so if the remainder is forgotten, the repeat is reported.
type remainder struct {
	key     string // of idempotency, of the whole request
	offset  int64
	missing []int // indexes of actions
	certain bool  // no attempt may have stored one of them
}

// remainders returns those of the request's source, by rising offset. The source's State guards them.
func (r *request) remainders() []*remainder {
	known, _ := r.d.remainders.Load(r.t.Source)
	list, _ := known.([]*remainder)
	return list
}

// setRemainder replaces the request's remainder, or removes it if rest is nil. It also drops those of messages that the
// source has passed and, beyond maxRemainders, the one that is needed last.
func (r *request) setRemainder(rest *remainder) {
	first := r.t.Messages[0].QueueOffset
	list := slices.DeleteFunc(r.remainders(), func(old *remainder) bool { return old.key == r.key || old.offset < first })
	if rest != nil {
		list = append(list, rest)
		slices.SortFunc(list, func(a, b *remainder) int { return cmp.Compare(a.offset, b.offset) })
	}
	if len(list) == 0 {
		r.d.remainders.Delete(r.t.Source)
		return
	}
	r.d.remainders.Store(r.t.Source, list[:min(len(list), maxRemainders)])
}

// resume leaves out the actions that earlier attempts have stored, and reports whether there are any.
func (r *request) resume() bool {
	list := r.remainders()
	at := slices.IndexFunc(list, func(rest *remainder) bool { return rest.key == r.key })
	if at < 0 {
		return false
	}
	actions := httpapi.SplitActions(r.d.client.asReceived(r.call).PlainBody())
	r.rest, r.call.body, r.slots[0].FirstCopy = list[at], nil, list[at].certain
	for _, i := range r.rest.missing {
		r.call.body = append(r.call.body, actions[i].Text...)
	}
	if r.call.header["Content-Encoding"] != nil {
		r.call.compress()
	}
	return true
}
