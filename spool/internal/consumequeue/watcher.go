package consumequeue

import "sync/atomic"

// Deletions tells a watcher which messages the queues lose.
type Deletions struct {
	store   *Store
	watcher atomic.Pointer[func(topic string, queue int32, before int64)]
}

// WatchDeletions implements Spool.WatchDeletions.
func (d *Deletions) WatchDeletions(w func(topic string, queue int32, before int64)) {
	d.watcher.Store(&w)
}

// Announce tells the watcher that the minimum of q is about to rise. The caller does not hold Store.mu.
func (d *Deletions) Announce(q *Queue, before int64) {
	if w := d.watcher.Load(); w != nil && before > q.Min() {
		(*w)(q.Topic(), q.id, before)
	}
}

// announceFrom is for a read that finds the message at an offset deleted before the queue's minimum has followed.
// It returns the offset up to which it has announced the deletion.
func (d *Deletions) announceFrom(q *Queue, at int64) int64 {
	before, err := d.store.FirstAtOrAfter(q, at, d.store.log.Begin())
	if err != nil {
		before = at + 1
	}
	d.Announce(q, before)
	return before
}

// EachTag implements Spool.EachTag.
func (d *Deletions) EachTag(topic string, queue int32, from, to int64, f func(offset, tag int64)) (completeFrom int64) {
	q := d.store.Queue(topic, queue)
	at := max(from, q.StoredMin())
	err := d.store.EachEntry(q, at, to, func(e Entry) {
		if !e.Gap {
			f(at, e.TagsCode)
		}
		at++
	})
	if err != nil {
		return to
	}
	return min(max(from, q.StoredMin()), to)
}
