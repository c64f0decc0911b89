package corehttp

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/protocol"
)

// maxQueues is the most queues that a position covers. Each costs a reader a long poll, and each event up to 30 bytes.
const maxQueues = 1024

// A position is where a reader is in a topic. Its text is the id of an event, with numbers in base 36:
//
//	"~" since { "," broker ":" place { "." place } }
//	place = [ offset [ "-" store time [ "-" reset ] ] ]
//
// The places of a broker group are in the order of its queues. The store time is that of the message before the offset,
// or 0. With it a broker notices that the queue has another history, as after a restore.
type position struct {
	// since is the store time, in ms since 1970, from which a reader without a group reads the queues that have no
	// place yet. 0 means the oldest message.
	since  int64
	places map[queue]place
}

// A queue is one of a topic's queues in one broker group.
type queue struct {
	broker string
	id     int32
}

// A place is the offset that is read next in a queue.
type place struct {
	offset int64
	epoch  queueepoch.Epoch
}

const positionPrefix, base = "~", 36

// appendTo appends the text of p. queues are those of p, sorted.
func (p *position) appendTo(text []byte, queues []queue) []byte {
	text = strconv.AppendInt(append(text, positionPrefix...), p.since, base)
	var last queue
	for i, q := range queues {
		if i == 0 || q.broker != last.broker {
			text, last.id = append(append(append(text, ','), url.QueryEscape(q.broker)...), ':'), 0
		}
		text, last = append(text, strings.Repeat(".", int(q.id-last.id))...), q
		at, stored := p.places[q], int64(0)
		if at.epoch.End == at.offset {
			stored = max(at.epoch.Stored, 0)
		}
		if text = strconv.AppendInt(text, at.offset, base); stored > 0 || at.epoch.Reset > offsets.NoReset {
			text = strconv.AppendInt(append(text, '-'), stored, base)
		}
		if at.epoch.Reset > offsets.NoReset {
			text = strconv.AppendInt(append(text, '-'), at.epoch.Reset, base)
		}
	}
	return text
}

// queues returns the queues that have a place, sorted.
func (p *position) queues() []queue {
	return slices.SortedFunc(maps.Keys(p.places), func(a, b queue) int { return cmp.Or(cmp.Compare(a.broker, b.broker), cmp.Compare(a.id, b.id)) })
}

// parsePosition is the inverse of appendTo.
func parsePosition(text string) (position, error) {
	rest, valid := strings.CutPrefix(text, positionPrefix)
	number := func(digits string) int64 {
		n, err := strconv.ParseUint(digits, base, 63)
		valid = valid && err == nil
		return int64(n)
	}
	groups := strings.Split(rest, ",")
	p := position{since: number(groups[0]), places: map[queue]place{}}
	for _, group := range groups[1:] {
		escaped, places, named := strings.Cut(group, ":")
		broker, err := url.QueryUnescape(escaped)
		valid = valid && named && err == nil && broker != ""
		for id, field := range strings.Split(places, ".") {
			if valid = valid && id < maxQueues && len(p.places) <= maxQueues; !valid || field == "" {
				continue
			}
			numbers := [3]int64{0, 0, offsets.NoReset}
			for i, digits := range strings.SplitN(field, "-", len(numbers)) {
				numbers[i] = number(digits)
			}
			at := place{offset: numbers[0]}
			if at.offset > 0 && numbers[1] > 0 {
				at.epoch = queueepoch.AfterStored(at.offset-1, numbers[1])
			}
			at.epoch.Reset = max(numbers[2], offsets.NoReset)
			p.places[queue{broker, int32(id)}] = at
		}
	}
	if !valid || len(p.places) > maxQueues {
		return position{}, protocol.Errorf(protocol.InvalidParameter, "%.64q is no position; want the id of an event from this core", text)
	}
	return p, nil
}
