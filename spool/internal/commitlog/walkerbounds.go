package commitlog

import (
	"bytes"
	"math"
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/record"
)

// NewWalker returns a Walker for a log with the given checkpoint and last run. stored is an offset that the log is
// known to have reached for another reason, or 0.
func NewWalker(files Files, st checkpoint.State, last storedir.LastRun, stored int64) (*Walker, error) {
	w := &Walker{files: files, flushed: max(st.Flushed, stored), syncFlush: last.SyncFlush, cleanEnd: noRecord}
	w.flushedUnknown = last.Shutdown != storedir.ForeignCrash && st.Slot == nil && st.Flushed == 0
	if s := st.Slot; s != nil {
		w.flushed = max(w.flushed, s.Dispatched)
		if last.Shutdown == storedir.Clean {
			w.cleanEnd = s.Dispatched
		}
	}
	if t := st.Truncation; t != nil && !last.Foreign {
		w.flushed = min(w.flushed, t.Offset)
	}
	if err := w.findLastUsed(); err != nil {
		return nil, err
	}
	return w, w.findCRCSpan(st.Slot, last)
}

// findLastUsed finds the last file that does not start with zeros, or that the flushed offset reaches into.
func (w *Walker) findLastUsed() error {
	for w.lastUsed = len(w.files.Bases) - 1; w.lastUsed > 0; w.lastUsed-- {
		base := w.files.Bases[w.lastUsed]
		if size, magic, err := w.files.firstHeader(base); err != nil || size != 0 || magic != 0 || w.flushed > base {
			return err
		}
	}
	return nil
}

// findCRCSpan finds the range in which records must have a record CRC. RocketMQ's broker writes none,
// and may have had the store before or after Sluice. Only a crash of Sluice leaves its records after the checkpoint.
func (w *Walker) findCRCSpan(saved *checkpoint.Slot, last storedir.LastRun) (err error) {
	w.crcs.To = math.MaxInt64
	switch {
	case saved == nil && last.Foreign:
		w.crcs.To = 0
	case saved == nil:
		w.crcsGuessed = true
		w.crcs.From, err = w.guessCRCFrom()
	default:
		w.crcs.From = saved.CRCFrom
		if last.Shutdown != storedir.Crash || last.Foreign {
			w.crcs.To = saved.Dispatched
		}
	}
	return err
}

// guessCRCFrom returns the end of the last segment whose first record has no record CRC, or 0.
func (w *Walker) guessCRCFrom() (int64, error) {
	for _, base := range slices.Backward(w.files.Bases[:w.lastUsed+1]) {
		plain := false
		if err := w.files.withRecord(base, func(v *message.View) { plain = writtenWithoutCRC(v) }); err != nil {
			return 0, err
		}
		if plain {
			return base + w.files.SegmentBytes, nil
		}
	}
	return 0, nil
}

// writtenWithoutCRC reports whether a message never had a record CRC. A torn one has zeros in its place.
func writtenWithoutCRC(v *message.View) bool {
	properties := v.Properties()
	tail := properties[max(len(properties)-message.CRCSuffixLen, 0):]
	return !v.HasCRC() && !record.IsHole(v) && bytes.IndexByte(tail, 0) < 0
}
