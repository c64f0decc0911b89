package commitlog

import (
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/timeshift"
	"github.com/sluicemq/sluice/internal/sched/clock"
)

const (
	// maxClockLag is how far the wall clock may be behind the newest record before the store time follows it back.
	maxClockLag = time.Second
	// Each step back costs a file, so a clock that keeps stepping gets a burst of them, and then one for each interval.
	earlyRollBurst, earlyRollInterval = 16, 10 * time.Minute
	// maxSettings bounds a clockHistory.
	maxSettings = 16
)

// A ClockChange says that the records from a log offset on get their store times from a new setting of the wall clock.
type ClockChange struct {
	Offset        int64
	LastStoreTime int64 // of the record before, ms
	Reading       clock.Reading
}

// A writerClock is what the writer remembers of the wall clock. The append lock guards it.
type writerClock struct {
	setting   clock.Setting // the last one
	history   clockHistory
	shown     int64         // the time at the last append, ms
	rollsPaid time.Duration // the uptime from which a whole burst is allowed again
	watcher   func(ClockChange)
}

// A clockHistory has the newest settings that have stamped records since the log was opened. It has its own lock, so
// that no reader waits for a stalled append.
type clockHistory struct {
	mu      sync.Mutex
	changes []ClockChange
}

// note adds a setting, or updates what is known about the last one.
func (h *clockHistory) note(c ClockChange) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if n := len(h.changes); n > 0 && h.changes[n-1].Reading.Wall.Zero == c.Reading.Wall.Zero {
		h.changes[n-1].Reading = c.Reading
		return
	}
	h.changes = append(slices.Delete(h.changes, 0, len(h.changes)/maxSettings), c)
}

// Shifts returns what moves the store times that were given since the log was opened to a later setting of the clock.
func (l *Log) Shifts(to clock.Setting) (shifts timeshift.Shifts) {
	h := &l.writer.clock.history
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.changes {
		shift := timeshift.Shift{From: c.Offset}
		if !c.Reading.Wall.PausedBefore(to) {
			shift.Millis = to.Zero - c.Reading.Wall.Zero
		}
		if shift.Millis != shifts.At(c.Offset) {
			shifts = append(shifts, shift)
		}
	}
	return shifts
}

// WatchClock calls f now, and then before the first append after each step of the wall clock. f runs under the append
// lock, and replaces an earlier one.
func (l *Log) WatchClock(f func(ClockChange)) {
	l.PauseAppends(func() {
		f(l.writer.followClock(l.dir.Clock.Read()))
		l.writer.clock.watcher = f
	})
}

// followClock takes the setting of r for the next records.
func (w *writer) followClock(r clock.Reading) ClockChange {
	change := ClockChange{Offset: w.end, LastStoreTime: w.storeTime, Reading: r}
	w.clock.setting = r.Wall
	w.clock.history.note(change)
	return change
}

// advanceStoreTime sets the store time of the next records. Searches by time and replicas rely on it never decreasing
// within a segment, so it follows the clock back in a new one. Until then it gains 1 ms for each new time on the clock.
func (w *writer) advanceStoreTime() {
	r := w.log.dir.Clock.Read()
	if last := w.clock.setting; r.Wall != last {
		change := w.followClock(r)
		if r.Wall.Zero != last.Zero && w.clock.watcher != nil {
			w.clock.watcher(change)
		}
	}
	now := r.Time.UnixMilli()
	if now < w.storeTime-maxClockLag.Milliseconds() && w.end > w.segment.Base() && w.clock.takeRoll(r.Uptime) {
		if err := w.rollEarly(); err != nil {
			w.log.logger.Warn("cannot start a new segment after the clock went back; store times stay ahead of it", "err", err)
		}
	}
	switch {
	case now > w.storeTime:
		w.storeTime = now
	case now < w.storeTime && w.end == w.segment.Base():
		w.log.logger.Info("store time goes back", "from", w.storeTime, "to", now, "offset", w.end)
		w.log.clockStepAt.Store(w.end)
		w.storeTime = now
	case now != w.clock.shown && (now < w.storeTime || w.clock.shown != 0): // a start may share a moment with the last record
		w.storeTime++
	}
	w.clock.shown = now
}

// takeRoll reports whether an early roll may be tried now, and counts it.
func (c *writerClock) takeRoll(uptime time.Duration) bool {
	paid := max(c.rollsPaid, uptime) + earlyRollInterval
	if paid > uptime+earlyRollBurst*earlyRollInterval {
		return false
	}
	c.rollsPaid = paid
	return true
}

// rollEarly ends a segment that still has space. Unlike roll, it uses no reserve, and a lack of space rejects no message.
// The blocks that it frees are after the log's end, so a power cut leaves what it leaves of any roll.
func (w *writer) rollEarly() error {
	if err := w.log.space.EnsureNext(NoReserve); err != nil {
		return err
	}
	w.segment.FreeRest(w.end + markerLen)
	return w.endSegment()
}
