package lanes

import (
	"sync"

	"github.com/sluicemq/sluice/internal/props/bodyfield"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// Under a linger, messages that the route does not send wait with the others. They fill no batch and are no backlog.
// They are counted only when that matters, and a read error leaves them uncounted.

// maxSkippedBytes bounds the records of such messages that one batch reads beyond its limit.
const maxSkippedBytes = 4 << 20

// A skipCount has the skipped messages of a range of offsets.
type skipCount struct {
	mu       sync.Mutex
	from, to int64
	skipped  amount
}

// countSkipped reads from an offset until end, or until enough returns true. It returns the offset at which it stopped.
func (f *forwarder) countSkipped(from, end int64, enough func(wanted, skipped amount) bool) (skipped amount, next int64) {
	var wanted amount
	r := f.lane.route.Load()
	for next = from; r != nil && next < end; from = next {
		var records spool.Records
		f.lane.set.read(f.queue, next, spool.Limit{Messages: int(min(end-next, liveBatch)), Bytes: 1 << 20}, nil, &records)
		records.Each(func(record []byte) bool {
			v, err := message.ViewOf(record)
			if err != nil || v.QueueOffset() != next || enough(wanted, skipped) {
				return false
			}
			if r.wantsContent(v.Properties(), bodyfield.OfRecord(&v)) {
				wanted = wanted.plus(amount{1, int64(len(record))})
			} else {
				skipped = skipped.plus(amount{1, int64(len(record))})
			}
			next++
			return true
		})
		records.Release()
		if next == from {
			break
		}
	}
	return skipped, next
}

// countLingering returns the skipped messages before end that are not due. It reads each once, and does not take the
// forwarder's lock.
func (f *forwarder) countLingering(end int64) amount {
	if f.skipsNone.Load() {
		return amount{}
	}
	c := &f.lingering
	c.mu.Lock()
	defer c.mu.Unlock()
	if due := f.due.Load(); due != c.from || c.to > end {
		c.from, c.to, c.skipped = due, due, amount{}
	}
	more, next := f.countSkipped(c.to, end, func(_, _ amount) bool { return false })
	c.to, c.skipped = next, c.skipped.plus(more)
	return c.skipped
}

// reachPastSkipped raises the limit of a batch by the skipped messages among its own, while memory allows.
func (f *forwarder) reachPastSkipped(t *transmission) {
	if f.skipsNone.Load() || t.to-t.from < 2 {
		return
	}
	skipped, _ := f.countSkipped(t.from, t.to, func(wanted, skipped amount) bool {
		return wanted.fills(t.limit) || skipped.bytes >= maxSkippedBytes
	})
	t.locked(func(*scheduler) {
		if skipped.messages > 0 && t.queue.bufferedBytes < maxBufferedBytes {
			t.limit.Messages += int(skipped.messages)
			t.limit.Bytes += int(skipped.bytes)
			t.resizeLocked(int64(t.limit.Bytes))
		}
	})
}
