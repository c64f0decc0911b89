package commitlog

import (
	"math"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	// checkedSegments is the number of full segments whose first record a start checks. Readers find
	// damage in older ones.
	checkedSegments = 64
	// verifyBytes is how much of the log before the checkpoint's offset every start verifies, because
	// a device is most likely to lose its latest writes.
	verifyBytes = 4 << 20
)

func newRecovery(l *Log, st checkpoint.State, last storedir.LastRun, queues Replayer) (_ *recovery, err error) {
	files := Files{
		SegmentBytes: l.o.SegmentBytes,
		Map:          func(base int64, f func([]byte) error) error { return withData(l.segments.Find(base), f) },
		Open:         func(base int64) (segment.File, error) { return l.dir.FS.Open(l.dir.Path(segmentName(base))) },
	}
	for _, seg := range l.segments.Segments() {
		files.Bases = append(files.Bases, seg.Base())
	}
	w := &recovery{log: l, queues: queues, last: last, clean: last.Shutdown == storedir.Clean, lastRecord: noRecord}
	if s := st.Slot; s != nil {
		w.savedStoreTime, w.clockStepAt, w.commitLimit = s.LastStoreTime, s.ClockStepAt, s.Dispatched
	}
	if l.o.Role == Standalone {
		w.commitLimit = math.MaxInt64
	}
	w.Walker, err = NewWalker(files, st, last, 0)
	return w, err
}

// plan decides where the replay begins, and loads or resets the queues accordingly.
func (w *recovery) plan(st checkpoint.State) (err error) {
	if err := w.checkFirstRecords(); err != nil {
		return err
	}
	l, saved := w.log, st.Slot
	switch {
	case l.loader.fresh:
		err := w.rebuild()
		w.clean = true // nothing follows the first byte
		return err
	case saved != nil && (saved.Dispatched <= l.segments.Last().End() || st.Truncation != nil):
		w.from = max(saved.Dispatched, l.Base())
	case saved == nil && st.LogicsTime > 0:
		if w.from, err = l.rocketMQStart(st); err != nil {
			return err
		}
	default:
		return w.rebuild()
	}
	if complete, err := w.queues.Load(w.from); complete || err != nil {
		return err
	}
	return w.rebuild()
}

// rebuild makes the walk replay the whole log into empty queues.
func (w *recovery) rebuild() error {
	w.from, w.replayedTo, w.clean, w.sawFrom, w.rebuilt = w.log.Base(), 0, false, false, true
	return w.queues.Reset()
}

// checkFirstRecords marks full segments as damaged that start with neither a record of this log nor
// the blank record with which an earlier recovery emptied them.
func (w *recovery) checkFirstRecords() error {
	l := w.log
	for _, seg := range l.segments.Segments()[max(0, w.lastUsed-checkedSegments):w.lastUsed] {
		ok, err := withFirstRecord(seg, func(*message.View) {})
		if err != nil {
			return err
		}
		if ok || l.loader.damaged[seg.Base()] != "" {
			continue
		}
		if size, magic, _ := w.files.firstHeader(seg.Base()); magic != message.MagicBlank || int64(size) != l.o.SegmentBytes {
			l.loader.damaged[seg.Base()] = "damaged from its beginning on"
		}
	}
	return nil
}

// rocketMQStart applies RocketMQ's rule to a store that its broker wrote: recovery starts at the
// newest segment whose first record is at least 3 s older than the checkpoint.
func (l *Log) rocketMQStart(st checkpoint.State) (int64, error) {
	segs := l.segments.Segments()
	limit := min(st.PhysicTime, st.LogicsTime) - 3000
	for i := len(segs) - 1; i > 0; i-- {
		var ms int64
		if _, err := withFirstRecord(segs[i], func(v *message.View) { ms = v.StoreTimestamp() }); err != nil {
			return 0, err
		}
		if ms > 0 && ms <= limit {
			return segs[i].Base(), nil
		}
	}
	return segs[0].Base(), nil
}

// start returns the offset at which the walk begins: a record about verifyBytes before the replay,
// no later than the last used segment, and no later than any damaged segment.
func (w *recovery) start() (start int64, err error) {
	l := w.log
	seg := l.segments.Segments()[max(min((w.from-l.Base())/l.o.SegmentBytes, int64(w.lastUsed)), 0)]
	start = seg.Base()
	to := w.from
	if to == seg.End() { // it may have ended early
		to = seg.Base() + seg.Allocated()
	}
	if from := to - verifyBytes; from > seg.Base() && to <= seg.End() {
		err = withData(seg, func(data []byte) error {
			if at, ok := record.Find(data[from-seg.Base():to-seg.Base()], from, w.crcs); ok {
				start = at
			}
			return nil
		})
	}
	for base := range l.loader.damaged {
		start = min(start, max(base, l.Base()))
	}
	return start, err
}
