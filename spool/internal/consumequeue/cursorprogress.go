package consumequeue

import (
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/progress"
	"github.com/sluicemq/sluice/spool/segment"
)

// This file lets a cursor continue where a killed process has left it. An entry of the progress file applies only if
// it continues the saved cursor, and the queue still has the very record that it ends with. So a start finds
//
//	after a kill                            the last entry
//	after a power cut                       that one, an earlier one or none; each was true when it was written
//	after the log has lost its end          no record or another one, and ignores the entry
//	after a rewind, a removal or a rename   no current entry, because that save has skipped a sequence number
//
// A replicated store has no such file: its cursors may come from a peer, and its queues are incomplete at a start.

// loadProgress advances the loaded cursors. Their entries stay current until a save includes these moves.
func (set *CursorSet) loadProgress() {
	if set.store.replicated() {
		return
	}
	dir := set.store.dir
	set.progress = progress.Open(dir.FS, dir.Path(progress.FileName), set.file.Sequence())
	for _, c := range set.All() {
		set.resume(c)
	}
}

// resume advances a cursor that nobody uses yet by its entry, if that applies.
func (set *CursorSet) resume(c *Cursor) {
	if set.progress == nil {
		return
	}
	e, ok := set.progress.Get(c.identity())
	if !ok || c.Offset() < e.From || c.Offset() >= e.To {
		return
	}
	last, ok := set.store.hashRecord(c.queue, e.To-1)
	if ok && last == e.Last {
		c.Advance(e.To)
	}
}

// RecordProgress writes the entry of a cursor that has moved since it was saved. The first failure is logged.
func (set *CursorSet) RecordProgress(c *Cursor) {
	if set.progress == nil {
		return
	}
	sequence := set.progress.Sequence() // first, so that a concurrent rewind or removal voids the entry
	from, to := c.Durable(), c.Offset()
	if to <= from || c.queue.cursor(c.name) != c {
		return
	}
	last, ok := set.store.hashRecord(c.queue, to-1)
	if !ok {
		return
	}
	err := set.progress.Put(progress.Entry{Cursor: c.identity(), Sequence: sequence, From: from, To: to, Last: last})
	if err != nil && !set.progressFailed.Swap(true) {
		set.store.logger.Warn("cannot record the progress of cursors; a crash repeats all messages since their last save", "err", err)
	}
}

// voidProgress makes the next save end all entries. The caller holds saveMu.
func (set *CursorSet) voidProgress() {
	if set.file != nil {
		set.file.SkipSequence()
	}
}

func (c *Cursor) identity() uint64 {
	return xxhash.Sum64(fmt.Appendf(nil, "%s/%s/%d", c.name, c.queue.Topic(), c.queue.id))
}

// hashRecord returns a hash of the record at an offset, which includes its log offset and its store time.
// Unlike Read, it neither waits for the dispatcher nor repairs anything.
func (s *Store) hashRecord(q *Queue, offset int64) (hash uint64, ok bool) {
	if offset < q.Min() || offset >= q.DispatchedMax() {
		return 0, false
	}
	defer segment.PanicOnFault()()
	var records commitlog.Records
	defer records.Release()
	err := s.EachEntry(q, offset, offset+1, func(e Entry) {
		var v message.View
		if !e.Gap && s.intactRecord(q, offset, e, &records, &v) == nil {
			records.Add(v.Bytes())
		}
	})
	records.Each(func(record []byte) bool {
		hash = xxhash.Sum64(record)
		return false
	})
	return hash, err == nil && records.Err() == nil && records.Len() == 1
}
