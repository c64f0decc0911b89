package pop

import (
	"maps"
	"math/bits"
	"slices"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
)

// An order is what a group got last of a queue that it pops in order. Until all of it is
// acknowledged or visible again the group gets no more. It is an entry of Apache's
// consumerOrderInfo.json, and never changes: another one takes its place.
type order struct {
	PopTime   int64           `json:"popTime"`     // ms since 1970, as all times here
	Invisible int64           `json:"i"`           // ms
	Offsets   []int64         `json:"o"`           // the first, and the distances of the others from it
	Visible   map[int64]int64 `json:"ot"`          // when single offsets are visible again
	Delivered map[int64]int32 `json:"oc"`          // earlier deliveries of offsets that had some
	Last      int64           `json:"l"`           // time of the last pop
	Acked     int64           `json:"cm"`          // bit i: message i
	AttemptID string          `json:"a,omitempty"` // who repeats a pop with the same is not kept waiting

	// Apache's broker ignores these.
	Lease  string  `json:"sluiceLease,omitempty"` // see lease.savedName
	Done   []int64 `json:"sluiceDone,omitempty"`  // offsets after a gap that were acknowledged with popext.Strict
	Marked popMark `json:"sluicePopped,omitzero"`

	lease    *lease // takes the place of Invisible
	limit    int64  // see lease.limitIn
	repeated bool   // a later pop with AttemptID has delivered it again

	// next is the group's committed offset as this order left it; popped is PopTime by the
	// broker's own clock, which decides.
	next, popped int64
}

// A popMark ties the time of a pop, by the clock of its process, to the monotonic clock of the boot.
type popMark struct {
	Time int64  `json:"time"`
	Mark string `json:"mark"` // a duetime.Mark
}

func markAt(now int64) popMark { return popMark{now, duetime.Mark(time.Now())} }

// restoreTimes converts an order that was just loaded to the clock of this process. Its dates stay after a reboot or a fail-over.
func (o *order) restoreTimes() {
	popped, sameBoot := duetime.MarkedEnd([]byte(o.Marked.Mark))
	if !sameBoot {
		o.popped, o.Marked = o.PopTime, popMark{}
		return
	}
	o.popped = popped.UnixMilli()
	step := o.popped - o.Marked.Time
	o.Marked.Time, o.Last = o.popped, o.Last+step
	for offset := range o.Visible {
		o.Visible[offset] += step
	}
}

// offset is that of message i.
func (o *order) offset(i int) int64 {
	if i == 0 {
		return o.Offsets[0]
	}
	return o.Offsets[0] + o.Offsets[i]
}

func (o *order) index(offset int64) int {
	for i := range o.Offsets {
		if o.offset(i) == offset {
			return i
		}
	}
	return -1
}

// blockedUntil is when the group may pop again: in the past when it may now.
func (o *order) blockedUntil(attempt []byte) (until int64) {
	if o == nil || len(attempt) > 0 && o.AttemptID == string(attempt) {
		return 0
	}
	for i := range o.Offsets {
		if o.Acked&(1<<i) != 0 {
			continue
		}
		visible, changed := o.Visible[o.offset(i)]
		if !changed {
			visible = o.visible()
		}
		until = max(until, visible)
	}
	return until
}

// visible returns when the messages are visible whose time has not been changed.
func (o *order) visible() int64 {
	if o.lease != nil {
		return min(o.lease.until(), o.limit)
	}
	return o.popped + o.Invisible
}

// setLease completes an order that is not in the table yet.
func (o *order) setLease(l *lease) {
	o.lease, o.Lease, o.limit = l, l.savedName(false), l.limitIn(longestLease)
}

// unacknowledged returns the offsets of the messages that are left.
func (o *order) unacknowledged() (offsets []int64) {
	for i := range o.Offsets {
		if o.Acked&(1<<i) == 0 {
			offsets = append(offsets, o.offset(i))
		}
	}
	return offsets
}

// repeatedBy reports whether a pop with an attempt id gets messages of o, which may be nil, again.
func (o *order) repeatedBy(attempt []byte) bool {
	return o != nil && o.AttemptID == string(attempt) && len(o.unacknowledged()) > 0
}

// repeat returns the order with a new invisible time.
func (o *order) repeat(now, invisible int64, held *lease) *order {
	n := *o
	n.Invisible, n.Visible, n.Last, n.repeated = now-o.popped+invisible, nil, now, true
	n.setLease(held)
	return &n
}

func (o *order) isDone(offset int64) bool { return slices.Contains(o.Done, offset) }

// doneFrom returns the part of Done that the group has not passed.
func (o *order) doneFrom(next int64) []int64 {
	return slices.DeleteFunc(slices.Clone(o.Done), func(offset int64) bool { return offset < next })
}

// finished returns what remains of an order once the group's offset has moved on to next: an order that only
// keeps Done for the next pop, or nil.
func (o *order) finished(next int64) *order {
	done := o.doneFrom(next)
	if len(done) == 0 {
		return nil
	}
	n := *o
	n.Acked, n.Done, n.next = 1<<len(o.Offsets)-1, done, next
	return &n
}

// follow is the order of a pop that comes after o, which may be nil: messages that were
// in o have been delivered once more.
func (o *order) follow(attempt []byte, popTime, now, invisible int64, offsets []int64, next int64) *order {
	n := &order{
		PopTime: popTime, Invisible: invisible, Offsets: slices.Clone(offsets), Last: now,
		AttemptID: string(attempt), Delivered: map[int64]int32{}, next: next, popped: now,
	}
	for i := range n.Offsets[1:] {
		n.Offsets[i+1] -= offsets[0]
	}
	if o == nil {
		return n
	}
	n.Done = o.doneFrom(next)
	for _, offset := range offsets {
		if o.index(offset) >= 0 {
			n.Delivered[offset] = o.Delivered[offset] + 1
		}
	}
	return n
}

// appendCounts appends what an answer's orderCountInfo says of the order: for each offset
// that was delivered before, and for old clients for the queue.
func (o *order) appendCounts(dst []byte, retry byte, queue int32) []byte {
	least := int32(0)
	if len(o.Delivered) == len(o.Offsets) {
		least = o.Delivered[o.offset(0)]
	}
	for i := range o.Offsets {
		count := o.Delivered[o.offset(i)]
		if count == 0 {
			continue
		}
		least = min(least, count)
		dst = append(beginInfo(dst, retry), "qo"...)
		dst = append(strconv.AppendInt(dst, int64(queue), 10), '%')
		dst = append(strconv.AppendInt(dst, o.offset(i), 10), ' ')
		dst = strconv.AppendInt(dst, int64(count), 10)
	}
	dst = append(strconv.AppendInt(beginInfo(dst, retry), int64(queue), 10), ' ')
	return strconv.AppendInt(dst, int64(least), 10)
}

// beginInfo begins one of the parts that the texts of an answer consist of.
func beginInfo(dst []byte, retry byte) []byte {
	if len(dst) > 0 {
		dst = append(dst, ';')
	}
	return append(dst, retry, ' ')
}

// ack acknowledges the message at an offset. next is the group's offset then: that of the
// first message not acknowledged, or the one behind all. A message after a gap comes again
// with the earlier ones, unless the acknowledgement is strict.
func (o *order) ack(offset int64, strict bool) (after *order, next int64, ok bool) {
	i := o.index(offset)
	if i < 0 {
		return o, 0, false
	}
	n := *o
	n.Acked |= 1 << i
	n.limit = o.lease.limitIn(longestLease)
	if first := bits.TrailingZeros64(^uint64(n.Acked)); first < len(n.Offsets) {
		if strict && first < i && !n.isDone(offset) {
			n.Done = append(slices.Clip(n.Done), offset)
		}
		return &n, n.offset(first), true
	}
	next = n.offset(len(n.Offsets)-1) + 1
	for n.isDone(next) {
		next++
	}
	return n.finished(next), next, true
}

// reached takes it for acknowledged what is before the group's committed offset: Apache's
// broker saves the two one after the other.
func (o *order) reached(committed int64) {
	for i := range o.Offsets {
		if o.offset(i) < committed {
			o.Acked |= 1 << i
		}
	}
}

// hide lets one message be visible again at another time.
func (o *order) hide(offset, visible int64) *order {
	if o.index(offset) < 0 {
		return o
	}
	n := *o
	n.Visible = maps.Clone(o.Visible)
	if n.Visible == nil {
		n.Visible = map[int64]int64{}
	}
	n.Visible[offset] = visible
	return &n
}
