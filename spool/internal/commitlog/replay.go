package commitlog

import (
	"cmp"
	"errors"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/segment"
)

// A recovery is the WalkVisitor of a start. It replays the records that the queues lack, repairs damage and cuts the end.
type recovery struct {
	*Walker
	log    *Log
	queues Replayer
	last   storedir.LastRun

	from           int64 // the replay begins here
	commitLimit    int64 // records from here on are not known to be committed
	clean          bool  // a clean shutdown left the log's end at from
	rebuilt        bool
	savedStoreTime int64 // of the last record before from, or 0

	lastRecord  int64 // offset of the last record seen, or noRecord
	replayedTo  int64
	clockStepAt int64
	sawFrom     bool // from is a record boundary
	holes       int
}

// walkTail walks to the log's end, leaves it in w.pos and returns its segment.
func (w *recovery) walkTail() (*segment.Segment, error) {
	start, err := w.start()
	if err != nil {
		return nil, err
	}
	seg, err := w.run(start)
	if err != nil || w.sawFrom || w.from >= w.pos {
		return seg, err
	}
	// The checkpoint belongs to another log, so the queues do too.
	w.log.logger.Error("queues are rebuilt from the log: the checkpoint is no record boundary", "offset", w.from)
	if err := w.rebuild(); err != nil {
		return nil, err
	}
	return w.run(w.log.Base())
}

func (w *recovery) run(start int64) (*segment.Segment, error) {
	w.cleanEnd = noRecord
	if w.clean {
		w.cleanEnd = w.from
	}
	seg, err := w.walkAndCut(start)
	if err != nil {
		return nil, err
	}
	w.sawFrom = w.sawFrom || w.pos == w.from
	return seg, w.queues.Publish()
}

func (w *recovery) walkAndCut(start int64) (*segment.Segment, error) {
	end, err := w.Walk(start, w)
	if err != nil {
		return nil, err
	}
	seg := w.log.segments.Find(end.Offset)
	if seg == nil { // the last segment is full
		return w.log.segments.Advance()
	}
	if end.Torn || end.Lost && !w.log.loader.fresh {
		err = w.quarantineTail(seg)
	}
	if segment.NoSpace(err) {
		if err := w.abandonSegment(seg); err != nil {
			return nil, err
		}
		return w.walkAndCut(seg.End())
	}
	if err != nil {
		return nil, err
	}
	return seg, w.cut(seg, end)
}

// Blank implements WalkVisitor.
func (w *recovery) Blank(offset int64) error {
	w.sawFrom = w.sawFrom || offset == w.from
	return nil
}

// Record replays a record that the checkpoint does not cover.
func (w *recovery) Record(v *message.View) error {
	at := w.pos
	w.sawFrom, w.lastRecord = w.sawFrom || at == w.from, at
	if at < w.from {
		return nil
	}
	if v.StoreTimestamp() < cmp.Or(w.storeTime, w.savedStoreTime) && at%w.log.o.SegmentBytes == 0 {
		w.clockStepAt = max(w.clockStepAt, at)
	}
	if at >= w.commitLimit {
		w.queues.Reserve(v)
		return nil
	}
	w.replayedTo = at + int64(v.Size())
	return w.queues.Replay(v)
}

// cut durably ends the log at w.pos. It erases the header there and those of all claims, so that
// none of these records can become part of the log again.
func (w *recovery) cut(seg *segment.Segment, end LogEnd) error {
	headers := end.claims
	if end.Torn { // the search stopped at the first good record
		headers = nil
		err := w.files.eachClaim(seg.Base(), w.pos, seg.End(), func(at int64, _ []byte) bool {
			if at > w.pos {
				headers = append(headers, at)
			}
			return true
		})
		if err != nil {
			return err
		}
	}
	if !errors.Is(end.Cause, errZeros) {
		headers = append(headers, w.pos)
	}
	if len(headers) == 0 {
		return nil
	}
	if err := seg.Reopen(); err != nil {
		return err
	}
	for _, at := range headers {
		if _, err := seg.WriteAt(padding[:min(markerLen, seg.End()-at)], at); err != nil {
			return err
		}
	}
	w.log.logger.Warn("log cut at a torn record", "offset", w.pos, "records dropped", len(headers))
	return seg.Sync()
}
