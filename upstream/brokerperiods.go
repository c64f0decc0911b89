package upstream

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// maxPeriods bounds the periods of a queue. Beyond it the oldest two become one.
const maxPeriods = 8

// unsentPeriods notes when unsent messages were stored before a broker deletes them, so that their gap records can name
// the period to replay. The notes are in memory: a gap that is recorded only after a restart has no period.
type unsentPeriods struct {
	spool *spool.Spool
	log   *slog.Logger

	scannedTo atomic.Int64 // log offset; written under mu
	mu        longlock.Mutex
	byQueue   map[*spool.Queue][]period
}

// A period describes the unsent messages that one queue has in one segment.
type period struct {
	segment     int64
	from, to    int64 // queue offsets
	first, last int64 // ms since 1970
}

func (p *period) extend(later period) {
	p.to, p.first, p.last = later.to, min(p.first, later.first), max(p.last, later.last)
}

// scan notes the unsent messages before a log offset. It reads each record once, and waits for neither appends nor dispatch.
func (u *unsentPeriods) scan(before int64) {
	before = min(before, u.spool.Dispatched())
	if u.scannedTo.Load() >= before {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	next := u.scannedTo.Load()
	err := u.spool.EachRecord(next, func(v *message.View) bool {
		next = v.PhysicalOffset()
		if next >= before {
			return false
		}
		u.noteLocked(v)
		next += int64(v.Size())
		return true
	})
	if err != nil {
		u.log.Warn("cannot read when unsent messages were stored; their gap records may lack the period", "err", err)
		next = before
	}
	u.scannedTo.Store(next)
}

func (u *unsentPeriods) noteLocked(v *message.View) {
	q, at := u.spool.LookupQueue(v.Topic(), v.QueueID()), v.QueueOffset()
	if q == nil || !slices.ContainsFunc(q.Cursors(), func(c *spool.Cursor) bool { return c.Offset() <= at }) {
		return
	}
	p := period{segment: v.PhysicalOffset() / u.spool.SegmentBytes(), from: at, to: at + 1, first: v.StoreTimestamp(), last: v.StoreTimestamp()}
	// An edge replays by its own times, and the message may have waited there for days.
	if born := v.BornTimestamp(); born > 0 && born < p.first && len(origin.Of(v.Properties())) > 0 {
		p.first = born
	}
	periods := u.byQueue[q]
	switch n := len(periods); {
	case n == 0 || at < periods[n-1].to: // the offsets of a deleted topic start again
		u.byQueue[q] = []period{p}
	case periods[n-1].segment == p.segment:
		periods[n-1].extend(p)
	case n == maxPeriods:
		periods[0].extend(periods[1])
		u.byQueue[q] = append(slices.Delete(periods, 1, 2), p)
	default:
		u.byQueue[q] = append(periods, p)
	}
}

// of returns times between which the messages in [from, to) of a queue were stored, here or at their edges.
// Both are zero unless all of the messages were noted.
func (u *unsentPeriods) of(q *spool.Queue, from, to int64) (first, last time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	var all period
	for _, p := range u.byQueue[q] {
		if p.from <= from {
			all = p
		} else if p.from < to && all.to > 0 {
			all.extend(p)
		}
	}
	if all.to < to {
		return time.Time{}, time.Time{}
	}
	return time.UnixMilli(all.first).UTC(), time.UnixMilli(all.last).UTC()
}
