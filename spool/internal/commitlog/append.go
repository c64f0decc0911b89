package commitlog

import (
	"context"
	"sync"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
)

// maxUnflushed bounds how far End is ahead of Flushed when an append starts under synchronous
// flush. Recovery relies on it; see maxTornBytes.
const maxUnflushed = 16 << 20

// A writer appends records to the log. Its mutex is the append lock.
type writer struct {
	log   *Log
	group writeGroup

	mu        sync.Mutex // guards the rest; taken before the locks of Space, and never under Flusher.mu
	segment   *segment.Segment
	end       int64 // offset of the next record
	storeTime int64 // of the newest record, ms
	clock     writerClock
	rawBuf    []byte
	sharedBuf []byte // for writeMembers

	summarizer rawSummarizer
}

// free returns the bytes of records that still fit into the active segment's quota. It may be negative.
func (w *writer) free() int64 {
	return w.segment.Base() + w.log.segments.Quota() - w.end - markerLen
}

// padding supplies the zeros after the last record of a write. It is never modified.
var padding [pageSize + markerLen]byte

// Append assigns offsets and a store time to all messages of b and writes them, with one write for
// each segment that they reach. It returns the first error; b.Result has each message's outcome.
// Small concurrent appends share a write, and fail together if it fails.
// A failed message leaves no record and takes no queue offset.
func (l *Log) Append(b *Batch) error {
	b.end = 0
	return l.writer.appendRange(b, 0, len(b.entries), false)
}

// AppendPart is Append for the messages [from, to), which must be whole groups. All messages after
// a failed one fail too, so that a retry keeps their order.
func (l *Log) AppendPart(b *Batch, from, to int) error {
	return l.writer.appendRange(b, from, to, true)
}

func (w *writer) appendRange(b *Batch, from, to int, ordered bool) error {
	if from == to {
		return nil
	}
	if w.log.o.Role == Follower {
		b.fail(from, to, ErrFollower)
		return ErrFollower
	}
	if !b.callerFlushes {
		defer func() { w.log.Flusher.FlushSoon(w.log.End()) }()
	}
	if b.reserve == NoReserve && len(b.records(from, to)) <= maxMemberBytes {
		return w.appendShared(b, from, to, ordered)
	}
	err := w.lock()
	if err == nil {
		err = w.appendLocked(b, from, to, ordered)
		w.unlock()
	} else {
		b.fail(from, to, err)
	}
	if b.end > 0 {
		w.notifyWritten()
	}
	return err
}

// lock takes the append lock, after flushing if the log is more than maxUnflushed ahead.
func (w *writer) lock() error {
	start := w.log.stall.now()
	if err := w.log.stalled(start); err != nil {
		return err
	}
	if !w.mu.TryLock() {
		w.mu.Lock()
		start = w.log.stall.now()
	}
	now := start
	for !w.log.o.AsyncFlush && w.end-w.log.Flushed() > maxUnflushed {
		end := w.end
		w.mu.Unlock()
		if err := w.log.FlushTo(context.Background(), end); err != nil {
			return err
		}
		if now = w.log.stall.now(); time.Duration(now-start) > w.log.o.StallLimit {
			return w.log.stallError("flushing older messages in", time.Duration(now-start), w.log.o.StallLimit)
		}
		w.mu.Lock()
	}
	w.log.stall.writing.Store(now)
	return nil
}

func (w *writer) unlock() {
	w.log.stall.writing.Store(0)
	w.mu.Unlock()
}

// admit returns why nothing may be appended now, or nil.
func (w *writer) admit(r Reserve) error {
	if err := w.log.gate.Err(); err != nil {
		return err
	}
	return w.log.space.Admit(r)
}

func (w *writer) appendLocked(b *Batch, from, to int, ordered bool) (first error) {
	if err := w.admit(b.reserve); err != nil {
		b.fail(from, to, err)
		return err
	}
	w.advanceStoreTime()
	size := len(b.buf)
	b.buf = append(b.buf, padding[:]...) // see writeRun
	for i := from; i < to; {
		end, err := w.appendRun(b, i, to)
		if err != nil {
			if ordered {
				end = to
			}
			b.fail(i, end, err)
			if first == nil {
				first = err
			}
		}
		i = end
	}
	b.buf = b.buf[:size]
	return first
}

// appendRun writes as many of the entries [i, to) as fit into one segment. It returns the index
// after those that it stored or failed to store.
func (w *writer) appendRun(b *Batch, i, to int) (end int, err error) {
	if end = w.runEnd(b, i, to); end == i {
		first := b.groupEnd(i)
		if err := w.roll(b.reserve, int64(b.entries[first-1].end-b.entries[i].start)); err != nil {
			return first, err
		}
		end = max(w.runEnd(b, i, to), min(first, to)) // a group above the quota gets a segment of its own
	}
	return end, w.writeRun(b, i, end)
}

// runEnd returns the index after the whole groups in [i, to) that fit into the segment's quota and leave space for a blank record.
func (w *writer) runEnd(b *Batch, i, to int) int {
	free := w.free()
	start, end := b.entries[i].start, i
	for end < to {
		next := b.groupEnd(end)
		if int64(b.entries[next-1].end-start) > free {
			break
		}
		end = next
	}
	return min(end, to)
}

// writeRun seals and writes the entries [i, end), then publishes them.
//
//	| earlier records | records of the run | 0 0 0 0 0 0 0 0 … 0 | old bytes
//	                  writer.end                                 page boundary
//
// The first eight zeros mark the log's end for recovery, whatever the file held before. After the
// batch's last run, further zeros complete the page, so that the kernel need not read it first.
func (w *writer) writeRun(b *Batch, i, end int) error {
	run := b.entries[i:end]
	from, to := run[0].start, run[len(run)-1].end
	b.seal(i, end, w.end, w.storeTime)
	// The marker temporarily replaces the first bytes of the next run.
	marker := b.buf[to : to+markerLen]
	saved := [markerLen]byte(marker)
	clear(marker)
	tail := to + markerLen
	if end == len(b.entries) {
		tail += toPageEnd(w.end + int64(tail-from))
	}
	err := w.write(b.buf[from:tail])
	copy(marker, saved[:])
	if err != nil {
		b.unseal(i, end)
		return err
	}
	w.log.recent.addRun(b, i, end) // before End moves, so that followers find the summaries
	b.advanceTails(i, end)
	b.end = w.end + int64(to-from)
	if b.reserve != NoReserve {
		w.log.reservedEnd.Store(b.end)
	}
	w.setEnd(b.end)
	return nil
}

// seal assigns offsets to the entries [from, to), which start at a log offset, and completes their records.
func (b *Batch) seal(from, to int, offset, storeTime int64) {
	b.assignLight(from, to)
	for i := from; i < to; i++ {
		e := &b.entries[i]
		e.sealed = true
		var queueOffset int64
		if e.queued {
			queueOffset = e.target.next
			e.target.next++
		}
		message.Seal(b.buf[e.start:e.end], queueOffset, offset, storeTime)
		offset += int64(e.end - e.start)
	}
}

// unseal returns the queue offsets that seal took.
func (b *Batch) unseal(from, to int) {
	for i := from; i < to; i++ {
		if e := &b.entries[i]; e.queued {
			e.target.next--
		}
	}
	b.unassignLight(from, to)
}

// toPageEnd returns the bytes from a log offset to the next page boundary.
func toPageEnd(offset int64) int { return int(-offset & (pageSize - 1)) }

// write writes data at the append position without moving it. A failed write is erased.
func (w *writer) write(data []byte) error {
	n, err := w.segment.WriteAt(data, w.end)
	if err == nil {
		return nil
	}
	w.erase(n)
	return w.log.WriteError(err)
}

// erase overwrites what a failed write left at the append position, so that recovery finds none of
// its records. If that fails too, the earlier records are still whole and the next append overwrites the rest.
func (w *writer) erase(written int) {
	n := min(max(written, 0)+markerLen, int(w.segment.End()-w.end))
	if _, err := w.segment.WriteAt(make([]byte, n), w.end); err != nil {
		w.log.logger.Warn("cannot erase a failed append", "offset", w.end, "bytes", n, "err", err)
	}
}

func (w *writer) setEnd(end int64) {
	w.log.appended.Add(end - max(w.end, w.segment.Base()))
	w.log.verifier.newest.Store(w.end)
	w.end = end
	w.log.end.store(end)
}

// roll makes space for a next segment that starts with groupBytes, and moves there.
func (w *writer) roll(r Reserve, groupBytes int64) error {
	if err := w.log.space.NextSegment(r, groupBytes); err != nil {
		return err
	}
	return w.endSegment()
}

// endSegment ends the segment with a blank record and moves to the next one.
//
//	| records | size 4 = bytes to the segment's end | magic 4 | old bytes |
func (w *writer) endSegment() error {
	if err := w.write(message.BlankRecord(nil, int32(w.segment.End()-w.end))); err != nil {
		return err
	}
	next, err := w.log.segments.Advance()
	if err != nil {
		w.erase(markerLen)
		return w.log.WriteError(err)
	}
	w.log.recent.addBlank(w.end, next.Base())
	w.log.verifier.full.add(w.segment.Base(), w.end)
	w.segment = next
	w.setEnd(next.Base())
	w.log.Preparer.Notify()
	return nil
}
