package pop

import (
	"time"

	"github.com/sluicemq/sluice/internal/sched/longlock"
)

// maxMessages is the most that one pop takes, and so the most of one check point.
const maxMessages = 32

// A place is one queue of a topic as one group pops it.
type place struct {
	topic, group string
	queue        int32
}

// A lane is a place in use: messages of it are taken now, or are in flight.
type lane struct {
	place
	taking longlock.Mutex // held while messages are taken, so that each is taken once

	// Guarded by inflight.mu.
	users    int
	checks   int
	messages int   // not yet acknowledged
	next     int64 // offset where the last pop ended, -1 when that is not known
}

// A delivery is what a handle names: the pop of a lane that began at an offset, at a
// time in ms since 1970.
type delivery struct {
	lane          *lane
	start, popped int64
}

// A check is a check point: what is left of one delivery.
type check struct {
	delivery
	due     time.Duration // when it is visible again, on the table's clock
	end     int64         // log offset of its last message; who has the offset later is another
	offsets []int32       // of the messages, from start on; nil when they follow one another
	left    uint32        // bit i: message i is not acknowledged
	at      int32         // in the agenda; in none while its messages are given back
	row     int64         // in the file
	saved   int64         // number of the save that wrote it first; 0: the file does not have it
	stale   bool          // the file has it otherwise, if at all
	tries   uint8         // to give its messages back

	attempt  string // see want.attemptName
	repeated bool   // a later pop with that attempt id has delivered it again
	lease    *lease // moves due while it lasts
	limit    int64  // see lease.limitIn
	// firstPopped is the pop time in the first handle of a message whose invisible time has been changed, and
	// which is then alone in its check point. Otherwise it is 0.
	firstPopped int64
}

// A position is one message of a lane.
type position struct {
	lane   *lane
	offset int64
}

// unacknowledged returns the offsets of the messages that are left.
func (c *check) unacknowledged() (offsets []int64) {
	for i := range maxMessages {
		if c.left&(1<<i) != 0 {
			offsets = append(offsets, c.offset(i))
		}
	}
	return offsets
}

func (c *check) falls() time.Duration { return c.due }
func (c *check) index() *int32        { return &c.at }

// offset is that of message i.
func (c *check) offset(i int) int64 {
	if c.offsets == nil {
		return c.start + int64(i)
	}
	return c.start + int64(c.offsets[i])
}

// bit is that of the message at an offset, 0 when it is not in the check point.
func (c *check) bit(offset int64) uint32 {
	if c.offsets == nil {
		if i := offset - c.start; i >= 0 && i < maxMessages {
			return 1 << i
		}
		return 0
	}
	for i := range c.offsets {
		if c.offset(i) == offset {
			return 1 << i
		}
	}
	return 0
}
