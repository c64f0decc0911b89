package commitlog

import (
	"cmp"
	"fmt"
	"math"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// A Replayer is the state that recovery derives from the log: the consume queues.
type Replayer interface {
	// Load restores the state for the records before a log offset. complete is false if it must be rebuilt.
	Load(limit int64) (complete bool, err error)
	// Reset discards the state of all records in the segments, before they are replayed.
	Reset() error
	// Replay adds the next committed record.
	Replay(v *message.View) error
	// Reserve takes note of a record that is not known to be committed. It is dispatched later.
	Reserve(v *message.View)
	// Publish completes the records replayed so far.
	Publish() error
}

// Recovered is the result of Recover.
type Recovered struct {
	From      int64 // where the replay began; beyond End if the log has lost or truncated records
	Committed int64 // where it ended
	End       int64
	StoreTime int64 // of the newest record, ms
	Unchanged bool  // the checkpoint of a clean shutdown is still exact
	Rebuilt   bool  // the Replayer was reset
	Intact    bool  // the log has all that was once durable
}

// Recover finds the log's end, repairs damage, replays the records that the checkpoint does not
// cover and opens the log for appends. It reads only the log's tail, so the time of a start does not
// grow with the log. After a power cut at any step, the next recovery comes to the same result.
//
// A replicated log starts with the checkpoint's offset as its committed offset.
func (l *Log) Recover(st checkpoint.State, last storedir.LastRun, queues Replayer) (Recovered, error) {
	w, err := newRecovery(l, st, last, queues)
	if err != nil {
		return Recovered{}, err
	}
	if err := w.plan(st); err != nil {
		return Recovered{}, err
	}
	seg, err := w.walkTail()
	if err != nil {
		return Recovered{}, err
	}
	if w.pos < w.flushed {
		l.dir.RecordLoss(storedir.Loss{From: w.pos, To: w.flushed, Cause: storedir.CauseLostEnd})
	}
	l.dir.RemoveRepairs(max(w.pos, l.Base()), math.MaxInt64)
	if w.pos < w.from && st.Truncation == nil {
		l.logger.Error("the log ends before the offset that was durable", "end", w.pos, "was", w.from)
	}
	keepNext := last.Shutdown == storedir.Clean && l.segments.Segments()[w.lastUsed].Base() <= seg.Base()
	if err := l.segments.Trim(seg.Base(), w.pos, keepNext); err != nil {
		return Recovered{}, err
	}
	flushed, err := w.makeDurable()
	if err != nil {
		return Recovered{}, err
	}
	committed := w.pos
	if l.o.Role != Standalone {
		committed = min(max(w.from, w.replayedTo), w.pos)
	}
	l.resume(w, seg, flushed, committed)
	if last.Shutdown != storedir.Clean || w.pos != w.from {
		l.logger.Info("log recovered", "end", w.pos, "dispatched from", w.from, "holes", w.holes)
	}
	return Recovered{
		From: w.from, Committed: committed, End: w.pos, StoreTime: l.writer.storeTime,
		Unchanged: w.clean && w.pos == w.from, Rebuilt: w.rebuilt, Intact: w.holes == 0 && w.pos >= max(w.from, w.flushed),
	}, nil
}

// resume sets the log's positions from a finished walk.
func (l *Log) resume(w *recovery, seg *segment.Segment, flushed, committed int64) {
	if w.pos > w.crcs.To {
		l.logger.Info("RocketMQ's broker appended to the log meanwhile", "from", w.crcs.To, "to", w.pos)
		w.crcs.From = w.pos
	}
	l.crcFrom = min(w.crcs.From, w.pos)
	if l.o.Role == Follower && w.crcs.From != math.MaxInt64 { // the leader's plain records may still be ahead
		l.crcFrom = w.crcs.From
	}
	if l.o.PlainRecords {
		l.crcFrom = math.MaxInt64
	}
	l.writer.segment, l.writer.end, l.writer.storeTime = seg, w.pos, cmp.Or(w.storeTime, w.savedStoreTime)
	l.clockStepAt.Store(min(w.clockStepAt, w.pos))
	l.end.store(w.pos)
	l.verifier.newest.Store(w.lastRecord)
	l.verifier.verified.Store(w.lastRecord)
	l.reservedEnd.Store(w.pos) // the last process may have left such records unflushed
	l.flushed.Store(flushed)
	l.confirmed.store(committed)
	if l.o.Role == Standalone {
		l.confirmed.store(math.MaxInt64)
	}
	l.Flusher.oldest = cmp.Or(l.segments.Find(flushed), seg)
	l.checkpoint.MarkFlushed(flushed)
	l.loader = loader{}
}

// makeDurable syncs the records that the walk accepted, and returns the flushed offset. After a crash
// under asynchronous flush they can be gigabytes that nobody was told are on disk, so it leaves
// those to the first flush.
func (w *recovery) makeDurable() (flushed int64, err error) {
	l := w.log
	if !l.o.AsyncFlush || w.last.Shutdown != storedir.Crash || w.flushed == 0 || w.flushed >= w.pos || w.pos < w.from {
		return w.pos, w.syncAccepted()
	}
	for _, seg := range l.segments.Segments() {
		if seg.End() > w.flushed && seg.Base() <= w.pos {
			if err := seg.Reopen(); err != nil {
				return 0, err
			}
		}
	}
	l.Flusher.rewrite = record.Span{From: w.flushed, To: w.pos}
	return w.flushed, nil
}

// syncAccepted syncs the accepted records that no flush is known to cover. After a crash it writes
// them again first, for the reason given at flusher.rewrite.
func (w *recovery) syncAccepted() error {
	segments := w.log.segments
	rewriteFrom := cmp.Or(w.flushed, segments.Last().Base())
	for _, seg := range segments.Segments() {
		if seg.End() <= min(w.from, w.flushed) || seg.Base() > w.pos {
			continue
		}
		err := seg.Reopen()
		if err == nil && w.last.Shutdown != storedir.Clean {
			err = rewriteRange(seg, max(rewriteFrom, seg.Base()), min(w.pos, seg.End()))
		}
		if err == nil {
			err = seg.Sync()
		}
		if err == nil && seg != segments.Last() {
			err = seg.Seal()
		}
		if err != nil {
			return fmt.Errorf("sync segment %s: %w", segment.FileName(seg.Base()), err)
		}
	}
	return nil
}
