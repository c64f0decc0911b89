package spool

import (
	"context"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/timeshift"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
)

// Append assigns offsets and a store time to all messages of a batch and writes them. It returns the
// error of the first message that was not stored; Batch.Result has each one's. The stored messages are
// durable only after WaitDurable(b.End()).
//
// A failed message leaves no record and takes no queue offset, and the next Append may succeed.
func (s *Spool) Append(b *Batch) error {
	s.retention.BeforeAppend()
	return s.log.Append(&b.Batch)
}

// AppendPart is Append for the messages [from, to) of a batch, which must be whole groups. All messages
// after a failed one fail too, so that a retry keeps their order.
func (s *Spool) AppendPart(b *Batch, from, to int) error {
	s.retention.BeforeAppend()
	return s.log.AppendPart(&b.Batch, from, to)
}

// Clock returns the clock of the spool and of the parts that are built on it.
func (s *Spool) Clock() *clock.Clock { return s.dir.Clock }

// A ClockChange says that the records from a log offset on get their store times from a new setting of the wall clock.
type ClockChange = commitlog.ClockChange

// WatchClock calls f now, and then before the first append after each step of the wall clock. Appends wait for f, which
// replaces an earlier one.
func (s *Spool) WatchClock(f func(ClockChange)) { s.log.WatchClock(f) }

// Correction returns what dates the messages of q by a reading of the clock. For those from before Open, the settings
// of the clock are unknown, but none is younger than the time for which the last of them has been in this store.
func (s *Spool) Correction(q *Queue, now clock.Reading) timeshift.Correction {
	c := timeshift.Correction{Shifts: s.log.Shifts(now.Wall)}
	end, err := s.queues.FirstAtOrAfter(q, q.Min(), s.endAtOpen)
	if err != nil || end <= q.Min() {
		return c
	}
	if last, err := s.queues.EntryAt(q, end-1); err == nil {
		c.Bound = timeshift.Bound{Before: last.LogOffset + 1, Latest: now.Time.Add(-s.retention.Age(last.LogOffset)).UnixMilli()}
	}
	return c
}

// Activity paces the housekeeping of the parts that are built on the spool. Appends and moves of cursors count as work.
func (s *Spool) Activity() *wake.Activity { return &s.dir.Activity }

// Writable returns nil while messages are accepted, or else an error that wraps ErrFull, ErrDisk, ErrBroken,
// ErrSuspended or ErrClosed.
func (s *Spool) Writable() error { return s.retention.Err() }

// DiskBusy returns the age of the log's running write or flush, or 0. Unlike Stats, it never waits for the disk.
func (s *Spool) DiskBusy() time.Duration { return s.log.Stats().Busy }

// FlushMode returns the flush mode.
func (s *Spool) FlushMode() FlushMode { return s.o.Flush }

// WaitDurable returns nil once the records before the log offset end are committed. Under FlushSync
// that takes a flush, which the caller may run for all waiters. In a replicated spool it also takes a
// call of Commit. An error other than ctx's means that the records may not be on disk, and that the
// spool accepts no more messages.
func (s *Spool) WaitDurable(ctx context.Context, end int64) error {
	return s.log.WaitCommitted(ctx, end)
}

// FlushTo is WaitDurable with a flush in both flush modes. It is for a caller that is about to record
// durably that newer messages have replaced older ones.
func (s *Spool) FlushTo(ctx context.Context, end int64) error { return s.log.WaitDurable(ctx, end) }

// Flush is FlushTo for everything appended so far.
func (s *Spool) Flush(ctx context.Context) error { return s.FlushTo(ctx, s.log.End()) }

// FlushSoon has the records before end flushed in the background. An append does that itself, except after Batch.LeaveFlushToCaller.
func (s *Spool) FlushSoon(end int64) { s.log.Flusher.FlushSoon(end) }

// Durable returns the log offset before which all records are committed and survive a power cut.
func (s *Spool) Durable() int64 { return s.log.Durable() }

// Dispatched returns the log offset before which every record is in its queue.
func (s *Spool) Dispatched() int64 { return s.queues.Dispatched() }

// AwaitDispatch returns nil once all records that are committed now are in their queues. Reads wait for that
// by themselves; see Queue.Max. It is for a Follower, and for a caller that must not continue while dispatch is stuck.
func (s *Spool) AwaitDispatch(ctx context.Context) error { return s.queues.Barrier.Await(ctx) }

// Extent returns the log offsets [begin, end) of the segments, and Options.MaxBytes. Cursors may retain older records.
func (s *Spool) Extent() (begin, end, limit int64) { return s.log.Base(), s.log.End(), s.o.MaxBytes }

// RecordBytes estimates the bytes of records between two log offsets. Unlike their difference, it leaves
// out deleted segments and the unused rest of segments that ended early.
func (s *Spool) RecordBytes(from, to int64) int64 { return s.log.RecordBytes(from, to) }

// SegmentBytes returns the size of one file of the log, which bounds a group of messages.
func (s *Spool) SegmentBytes() int64 { return s.log.SegmentBytes() }

// EachRecord calls f with the committed records from a log offset on, until f returns false. It
// includes records that are in no queue, and skips damaged ones. A record is valid only during its
// call. The offset must be a record boundary, or lie before the log's start, which then replaces it.
func (s *Spool) EachRecord(from int64, f func(v *message.View) bool) error {
	return s.log.Reader.EachRecord(from, f)
}
