package transaction

import (
	"hash/crc32"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
)

// The table counts the seconds of the monotonic clock, from the date that the wall clock showed at Open. So no step
// changes a wait, and a release that takes the numbers for dates can read the files.

// A saveTime says when the table was saved. Earlier releases leave it zero.
type saveTime struct {
	now       uint32 // by the table's time
	uptime    uint32 // s
	boot      uint32 // checksum of its id
	confirmed bool   // now is a confirmed date
}

func (c *Coordinator) uptime() uint32 { return uint32(clock.Uptime(c.o.Now()) / time.Second) }

// now returns the table's time.
func (c *Coordinator) now() uint32 { return c.zero + c.uptime() }

func (c *Coordinator) saveTime() saveTime {
	r, uptime := c.o.Spool.Clock().Read(), c.uptime()
	now := c.zero + uptime
	stepped := r.Time.Sub(time.Unix(int64(now), 0)).Abs() > 2*time.Second
	return saveTime{now: now, uptime: uptime, boot: crc32.ChecksumIEEE([]byte(r.Boot)), confirmed: r.Wall.Confirmed && !stepped}
}

// since returns the seconds that have certainly passed since an earlier time. An early check can roll a transaction back.
func (s saveTime) since(earlier saveTime) uint32 {
	switch {
	case s.boot == earlier.boot:
		return s.uptime - min(earlier.uptime, s.uptime)
	case s.confirmed && earlier.confirmed:
		return s.now - min(earlier.now, s.now)
	}
	return 0
}

// mark returns the unit that ends a save, which is complete up to a log offset.
func (s saveTime) mark(read int64) unit {
	return unit{offset: read, state: mark, due: s.now, size: int32(s.uptime), group: int32(s.boot), own: s.confirmed}
}

// saveTime is the reverse of saveTime.mark.
func (u unit) saveTime() saveTime {
	return saveTime{now: u.due, uptime: uint32(u.size), boot: uint32(u.group), confirmed: u.own}
}

// continueFrom converts a table that was just loaded to the present table's time. The first save after Open is whole,
// so the files never mix two times.
func (t *table) continueFrom(saved, present saveTime) {
	if saved == (saveTime{}) {
		return
	}
	then := saved.now + present.since(saved) // the present by the saved table's time
	for offset, u := range t.open {
		u = u.dueAt(max(u.due, then))
		u.due += present.now - then
		t.open[offset] = u
	}
}

// ageAt returns how many seconds a transaction has been open at a time.
func (u unit) ageAt(now uint32) int64 { return max(-int64(u.size), 0) + int64(now) - int64(u.due) }

// dueAt returns u with another time for its next check.
func (u unit) dueAt(due uint32) unit {
	u.size, u.due = -int32(min(max(u.ageAt(due), 0), maxImmunity)), due
	return u
}
