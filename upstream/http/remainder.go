package http

import (
	"cmp"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
)

// maxRemainders bounds the remainders of a source: those of a joined request, and those of messages sent ahead.
const maxRemainders = 2*maxJoined + 128

// A remainder is what a server has not stored of a message with several records. Such a message shares no raw batch.
// To the forward.Core its outcome is unknown, so if the remainder is forgotten, the repeat is reported.
type remainder struct {
	key     string // of idempotency, of the whole request
	offset  int64
	missing []int // indexes of the records that are to be sent again
	certain bool  // no attempt may have stored one of them

	bad       []byte // the records that are not
	badReason string
	conflict  bool // one of those has lost against another write
}

func (r *remainder) misses(record int) bool {
	_, found := slices.BinarySearch(r.missing, record)
	return found
}

// remainderOf returns what earlier attempts have left of a message, or nil.
func (p *publisher) remainderOf(m *member) *remainder {
	list := p.memory().remainders
	if at := slices.IndexFunc(list, func(rest *remainder) bool { return rest.key == m.key }); at >= 0 {
		return list[at]
	}
	return nil
}

// setRemainder replaces a message's remainder, or removes it if rest is nil. Beyond maxRemainders, it drops the one that is
// needed last, and reports that its message will be repeated.
func (p *publisher) setRemainder(of member, rest *remainder) {
	m := p.memory()
	list := slices.DeleteFunc(m.remainders, func(old *remainder) bool { return old.key == of.key })
	if rest != nil {
		list = append(list, rest)
		slices.SortFunc(list, func(a, b *remainder) int { return cmp.Compare(a.offset, b.offset) })
	}
	if len(list) > maxRemainders {
		last := list[maxRemainders].offset
		p.d.Ledger().Report(p.t.Source, last, last+1, forward.CauseUnanswered)
	}
	m.remainders = list[:min(len(list), maxRemainders)]
}

// resume leaves out the records that earlier attempts have settled, and reports whether there are any.
func (r *request) resume() bool {
	m := &r.members[0]
	m.rest = r.remainderOf(m)
	if m.rest == nil {
		return false
	}
	records := r.call.api.Records(r.d.client.asReceived(r.call))
	httpapi.ForgetRequest(r.call.header)
	m.slot.FirstCopy = m.rest.certain
	var body []byte
	var writes []httpapi.Write
	for _, i := range m.rest.missing {
		body = append(body, records[i]...)
		if i < len(m.writes) {
			writes = append(writes, m.writes[i])
		}
	}
	m.writes = writes
	r.call.body = httpapi.Encode(strings.ToLower(r.call.header.Get("Content-Encoding")), body)
	return true
}

// excuse keeps messages that wait for a later round from being reported as repeats, if only their remainders will be sent.
func (m *memory) excuse(waiting []forward.Slot) {
	for _, rest := range m.remainders {
		i, found := slices.BinarySearchFunc(waiting, rest.offset, func(s forward.Slot, offset int64) int { return cmp.Compare(s.Offset, offset) })
		if found {
			waiting[i].FirstCopy = rest.certain
		}
	}
}
