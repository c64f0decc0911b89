package consume

import (
	"sort"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// queueHistory compares the epochs of consumers' positions with the queues, and issues new ones.
type queueHistory struct {
	spool      *spool.Spool
	endAtStart int64 // the log's end when this broker started
	standby    bool  // the log may be behind what consumers have read from the master
	now        func() time.Time
}

// mayReach reports whether an offset after the readable end of q can be a position in this history.
func (h *queueHistory) mayReach(q *spool.Queue, offset int64) bool {
	return h.standby || offset <= q.Tail().Next
}

// locate returns the log offset and the store time of a message. ok is false if it is not readable.
func (h *queueHistory) locate(q *spool.Queue, offset int64) (logOffset, stored int64, ok bool) {
	if offset < q.Min() {
		return 0, 0, false
	}
	entries, err := h.spool.Entries(q, offset, 1)
	if err != nil || len(entries) == 0 {
		return 0, 0, false
	}
	stored = h.spool.StoreTime(q, offset)
	return entries[0].LogOffset, stored, stored != -1
}

// divergence reports whether q has another history than e, and the first offset at which they may differ.
func (h *queueHistory) divergence(q *spool.Queue, e queueepoch.Epoch) (at int64, diverged bool) {
	if e.End > q.Clamp(e.End) {
		diverged = !h.mayReach(q, e.End)
	} else if logOffset, stored, ok := h.locate(q, e.End-1); ok {
		diverged = !e.Identifies(logOffset, stored)
	}
	if !diverged {
		return 0, false
	}
	// A message is new if it is later than the consumer's last one, by the log or by the clock. A master also knows that
	// it has stored its own messages after the loss, which holds even if it booted with a wrong date.
	low := q.Min()
	common := sort.Search(int(min(q.Max(), e.End-1)-low), func(i int) bool {
		logOffset, stored, ok := h.locate(q, low+int64(i))
		return !ok || logOffset > e.LogOffset || stored > e.Stored || !h.standby && logOffset >= h.endAtStart
	})
	return low + int64(max(common, 0)), true
}

// epochAt returns the epoch of a position in q. pulled, which may be nil, has records that were read just before it.
func (h *queueHistory) epochAt(q *spool.Queue, offset int64, pulled *spool.Records) (e queueepoch.Epoch) {
	offset = q.Clamp(offset)
	if offset <= 0 {
		return e
	}
	if pulled != nil && !message.IsLightQueue(q.Topic()) { // a record has its offset in the topic's own queue
		if e = epochAfter(pulled); e.End == offset {
			return e
		}
	}
	if logOffset, stored, ok := h.locate(q, offset-1); ok {
		return queueepoch.Epoch{End: offset, LogOffset: logOffset, Stored: stored}
	}
	return queueepoch.Epoch{End: offset, LogOffset: h.spool.End() - 1, Stored: h.now().UnixMilli(), Expired: true}
}

// epochAfter returns the epoch after the last of some records, or none.
func epochAfter(records *spool.Records) (e queueepoch.Epoch) {
	remaining := records.Len()
	records.Each(func(record []byte) bool {
		remaining--
		if remaining > 0 {
			return true
		}
		if v, err := message.ViewOf(record); err == nil {
			e = queueepoch.Epoch{End: v.QueueOffset() + 1, LogOffset: v.PhysicalOffset(), Stored: v.StoreTimestamp()}
		}
		return false
	})
	return e
}
