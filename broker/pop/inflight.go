package pop

import (
	"cmp"
	"math/bits"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
)

// An inflight table has the check points: all messages that were popped and neither
// acknowledged nor given back. One clock, one agenda and one lock are for all of them;
// nothing under the lock waits.
type inflight struct {
	activity *wake.Activity // told of changes to save

	epoch time.Time // its monotonic reading counts
	limit int       // most check points; a single group may have half of them

	mu     sync.Mutex
	lanes  map[place]*lane
	checks map[delivery]*check
	groups map[string]int // check points of each
	agenda agenda[*check]
	stale  []*check // to be saved
	rows   int64    // row numbers given

	attempts map[string][]*check // by check.attempt
	changed  map[position]*check // those with a firstPopped
	// expired has the latest pop time of each group's deliveries that have ended without an acknowledgement.
	// Nothing is known about those that ended before opened, in ms since 1970.
	expired map[string]int64
	opened  int64

	// sooner is told when a check point falls due before revive looks next.
	sooner wake.Signal
}

func newInflight(limit int, activity *wake.Activity) *inflight {
	return &inflight{
		activity: activity,
		epoch:    time.Now(), limit: limit, lanes: map[place]*lane{}, checks: map[delivery]*check{},
		groups: map[string]int{}, sooner: wake.NewSignal(),
		attempts: map[string][]*check{}, changed: map[position]*check{}, expired: map[string]int64{},
	}
}

func (t *inflight) now() time.Duration { return time.Since(t.epoch) }

// enter returns the lane of a place. leave must follow.
func (t *inflight) enter(p place) *lane {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.lanes[p]
	if l == nil {
		l = &lane{place: p}
		t.lanes[p] = l
	}
	l.users++
	return l
}

func (t *inflight) leave(l *lane) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l.users--
	t.tidyLocked(l)
}

func (t *inflight) tidyLocked(l *lane) {
	if l.users == 0 && l.checks == 0 {
		delete(t.lanes, l.place)
	}
}

// room returns an error when a group may have no further check point.
func (t *inflight) room(group string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.roomLocked(group)
}

func (t *inflight) roomLocked(group string) error {
	switch {
	case t.groups[group] >= t.limit/2:
		return protocol.Errorf(protocol.FlowControl,
			"group %s has %d unacknowledged deliveries, which is the limit; it may pop on when some are acknowledged or visible again", group, t.limit/2)
	case len(t.checks) >= t.limit:
		return protocol.Errorf(protocol.FlowControl,
			"there are %d unacknowledged deliveries, which is the limit; try again in a second", t.limit)
	}
	return nil
}

// add puts a check point into the table; false when its handle is not unique.
func (t *inflight) add(c *check, next int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.checks[c.delivery] != nil {
		return false
	}
	t.addLocked(c)
	c.lane.next = next
	return true
}

func (t *inflight) addLocked(c *check) {
	if c.row == 0 {
		t.rows++
		c.row = t.rows
	}
	t.checks[c.delivery] = c
	if c.attempt != "" {
		t.attempts[c.attempt] = append(t.attempts[c.attempt], c)
	}
	if c.firstPopped != 0 {
		t.changed[position{c.lane, c.start}] = c
	}
	c.lane.checks++
	t.groups[c.lane.group]++
	c.lane.messages += bits.OnesCount32(c.left)
	t.scheduleLocked(c)
	t.touchLocked(c)
}

func (t *inflight) scheduleLocked(c *check) {
	if t.agenda.add(c) {
		t.sooner.Notify()
	}
}

// moveLocked changes when a check point falls due.
func (t *inflight) moveLocked(c *check, due time.Duration) {
	t.agenda.remove(c)
	c.due = due
	t.scheduleLocked(c)
}

// touchLocked notes that a check point is to be saved.
func (t *inflight) touchLocked(c *check) {
	if !c.stale {
		c.stale = true
		t.stale = append(t.stale, c)
		t.activity.Note()
	}
}

// clearLocked takes messages out of a check point, and with the last one that itself.
func (t *inflight) clearLocked(c *check, messages uint32) {
	messages &= c.left
	if messages == 0 {
		return
	}
	c.left &^= messages
	c.lane.messages -= bits.OnesCount32(messages)
	if c.left == 0 {
		t.agenda.remove(c)
		t.unindexLocked(c)
		c.lane.checks--
		if t.groups[c.lane.group]--; t.groups[c.lane.group] == 0 {
			delete(t.groups, c.lane.group)
		}
		t.tidyLocked(c.lane)
	}
	if c.saved != 0 {
		t.touchLocked(c)
	}
}

func (t *inflight) unindexLocked(c *check) {
	delete(t.checks, c.delivery)
	if c.firstPopped != 0 {
		delete(t.changed, position{c.lane, c.start})
	}
	if others := slices.DeleteFunc(t.attempts[c.attempt], func(other *check) bool { return other == c }); len(others) > 0 {
		t.attempts[c.attempt] = others
	} else {
		delete(t.attempts, c.attempt)
	}
}

// findLocked returns the check point that has a message, by any handle of its current delivery, or nil.
func (t *inflight) findLocked(p place, start, popped, offset int64) *check {
	l := t.lanes[p]
	if c := t.checks[delivery{l, start, popped}]; c != nil && c.left&c.bit(offset) != 0 {
		return c
	}
	if c := t.changed[position{l, offset}]; c != nil && c.firstPopped <= popped && popped <= c.popped {
		return c
	}
	return nil
}

// ack ends the flight of one message, and reports whether it is certain not to come again. A repeated or late
// acknowledgement changes nothing.
func (t *inflight) ack(p place, start, popped, offset int64) (final bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.findLocked(p, start, popped, offset)
	if c == nil {
		return popped > max(t.expired[p.group], t.opened)
	}
	final = c.at != notInAgenda // else it is being copied to the retry topic
	c.lease.renew()
	c.limit = c.lease.limitIn(longestLease)
	t.clearLocked(c, c.bit(offset))
	return final
}

// undo takes back an add.
func (t *inflight) undo(c *check) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.clearLocked(c, c.left)
}

// change lets a message be visible at another time. It gets a check point, and so a further
// handle, of its own, whose pop time it returns. ok is false when the message is not in
// flight any more. For unsent, see popext.Unsent.
func (t *inflight) change(p place, start, popped, offset, now int64, invisible time.Duration, unsent bool) (again int64, ok bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.findLocked(p, start, popped, offset)
	if c == nil || c.at == notInAgenda || unsent && c.repeated {
		return 0, false, nil
	}
	if err := t.roomLocked(p.group); err != nil && c.left != c.bit(offset) {
		return 0, true, err
	}
	l := c.lane
	l.users++ // it must outlive its last check point
	t.clearLocked(c, c.bit(offset))
	now = max(now, c.popped+1)
	for t.checks[delivery{l, offset, now}] != nil {
		now++
	}
	t.addLocked(&check{delivery: delivery{l, offset, now}, due: t.now() + invisible, end: c.end, left: 1, firstPopped: cmp.Or(c.firstPopped, c.popped)})
	l.users--
	return now, true, nil
}

// due takes check points whose time has come out of the agenda, as many as have
// together at most so many messages, but at least one.
func (t *inflight) due(messages int) (due []*check) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	for {
		c, ok := t.agenda.first()
		if !ok || c.due > now {
			return due
		}
		if left := c.lease.remaining(c.limit); left > 0 {
			t.moveLocked(c, now+left)
			continue
		}
		if messages -= bits.OnesCount32(c.left); messages < 0 && len(due) > 0 {
			return due
		}
		t.agenda.remove(c)
		t.expireLocked(c)
		due = append(due, c)
	}
}

// expireLocked notes that messages of a check point will be delivered again.
func (t *inflight) expireLocked(c *check) {
	t.expired[c.lane.group] = max(t.expired[c.lane.group], c.popped)
}

// pause is how long nothing falls due; ok is false when nothing is in the agenda.
func (t *inflight) pause() (pause time.Duration, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.agenda.pause(t.now())
}

// owed are the messages of a check point that are not acknowledged.
func (t *inflight) owed(c *check) uint32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return c.left
}

// done ends check points whose messages are visible again.
func (t *inflight) done(checks []*check) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range checks {
		t.clearLocked(c, c.left)
	}
}

// postpone puts a check point that due gave back into the agenda.
func (t *inflight) postpone(c *check, pause time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.left != 0 {
		t.moveLocked(c, t.now()+pause)
	}
}

// hurry makes all check points fall due now, and returns the number of the newest.
func (t *inflight) hurry() (newest int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	for _, c := range t.agenda.entries { // those that fall due together are in order
		c.due, c.lease = min(c.due, now), nil
	}
	t.sooner.Notify()
	return t.rows
}

// has tells whether one of the check points up to a number is left.
func (t *inflight) has(newest int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.checks {
		if c.row <= newest {
			return true
		}
	}
	return false
}

// forget ends the flight of a lane's messages at or behind an offset.
func (t *inflight) forget(l *lane, from int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l.checks == 0 {
		return
	}
	for _, c := range t.checks {
		if c.lane != l {
			continue
		}
		var gone uint32
		for i := range maxMessages {
			if c.left&(1<<i) != 0 && c.offset(i) >= from {
				gone |= 1 << i
			}
		}
		t.expireLocked(c)
		t.clearLocked(c, gone)
	}
}

// moved tells whether somebody else moved the offset of a lane that has messages in
// flight: an operator, or a consumer that pulls.
func (t *inflight) moved(l *lane, offset int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return l.checks > 0 && l.next >= 0 && l.next != offset
}

// pass notes where a pop ended that found nothing.
func (t *inflight) pass(l *lane, next int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l.next = next
}

// least is the smallest offset in flight at a place, or limit if that is smaller.
func (t *inflight) least(p place, limit int64) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.lanes[p]
	if l == nil || l.messages == 0 {
		return limit
	}
	for _, c := range t.checks {
		if c.lane == l && c.left != 0 {
			limit = min(limit, c.offset(bits.TrailingZeros32(c.left)))
		}
	}
	return limit
}

// count is how many messages of a place are in flight.
func (t *inflight) count(p place) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.lanes[p]; l != nil {
		return l.messages
	}
	return 0
}
