package sidecar

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/internal/text/units"
	"github.com/sluicemq/sluice/sidecar/streams"
	"github.com/sluicemq/sluice/spool"
)

var (
	backlogAtRisk = health.Kind{Code: "backlog-at-risk", Severity: health.Degraded,
		Fix: "Get the upstream to accept the backlog, or give the broker more space. A full broker deletes its oldest messages, sent or not."}
	backlogDeleted = health.Kind{Code: "backlog-deleted", Severity: health.Degraded, Leftover: true,
		Fix: "'sluice gaps' lists them. Send them again if they are needed, and give the broker more space; then run 'sluice status dismiss routes'."}
)

const (
	// deletedSubject is the subject of backlogDeleted.
	deletedSubject = "routes"
	// riskDivisor sets the part of a broker's space from which a backlog is reported. A store can have as few as three
	// segments and deletes ahead of need, so a half could come too late.
	riskDivisor = 3
)

// A spaceWatch reports the backlogs that a broker's lack of space threatens or has deleted. A broker has no admission
// control for its routes, because one stalled database must not stop a whole fleet.
type spaceWatch struct {
	*forwarding
	risks atomic.Pointer[health.List]

	saving    longlock.Mutex
	file      *state.File
	dismissed atomic.Int64
}

// dismissedLosses is the content of a spaceWatch's file.
type dismissedLosses struct {
	Messages int64 `json:"messages"` // how many had been deleted in all at the last dismissal
}

func openSpaceWatch(f *forwarding, o Options) *spaceWatch {
	w := &spaceWatch{forwarding: f, file: state.NewFileWithDir(o.FS, filepath.Join(o.Dir, "lanes", "dismissed.json"), o.Logger)}
	saved, err := state.LoadValue[dismissedLosses](w.file)
	if err != nil {
		o.Logger.Warn("cannot read which losses were dismissed; reporting all again", "err", err)
	}
	w.dismissed.Store(min(saved.Messages, w.deleted()))
	w.measure()
	return w
}

// run follows the store until ctx ends.
func (w *spaceWatch) run(ctx context.Context) {
	ticker := w.spool.Activity().NewTicker(time.Second)
	defer ticker.Stop()
	for {
		w.streams.Follow()
		w.lanes.RecordDeletions()
		w.measure()
		select {
		case <-ctx.Done():
			return
		case <-ticker.Next():
		}
	}
}

// measure finds the upstreams whose oldest unsent message is far from the log's end. All that was stored after it
// counts, also in other topics, because only the oldest segment can be deleted.
func (w *spaceWatch) measure() {
	_, end, _ := w.spool.Extent()
	capacity := w.spool.Stats().BacklogCapacity
	oldest := map[string]int64{}
	for q := range w.spool.Queues() {
		for _, c := range q.Cursors() {
			at, waits := w.logOffset(c)
			if other, known := oldest[c.Name()]; waits && (!known || at < other) {
				oldest[c.Name()] = at
			}
		}
	}
	var risks health.List
	for _, name := range slices.Sorted(maps.Keys(oldest)) {
		if kept := w.spool.RecordBytes(oldest[name], end); capacity > 0 && kept > capacity/riskDivisor {
			risks.Addf(backlogAtRisk, name, "the backlog for upstream %s keeps %s, and the broker's store can hold about %s", name, units.Size(kept), units.Size(capacity))
		}
	}
	w.risks.Store(&risks)
}

// logOffset returns where the first stored message lies that a cursor has not passed.
func (w *spaceWatch) logOffset(c *spool.Cursor) (at int64, ok bool) {
	q := c.Queue()
	from := max(c.Offset(), q.Min())
	if from >= q.DispatchedMax() {
		return 0, false
	}
	_, at, err := w.spool.Measure(q, from, from+1)
	return at, err == nil
}

// deleted returns the messages that a lack of space has cost since the store was created.
func (w *spaceWatch) deleted() int64 { return w.streams.LostTo(streams.StoreFull) }

// Problems implements health.Part.
func (w *spaceWatch) Problems() []health.Problem {
	var found health.List
	if n := w.deleted() - w.dismissed.Load(); n > 0 {
		found.Addf(backlogDeleted, deletedSubject, "the broker has deleted %d messages for lack of space before its routes had sent them", n)
	}
	return append(found, *w.risks.Load()...)
}

// DismissProblems implements health.Dismisser.
func (w *spaceWatch) DismissProblems(subject string) (dismissed int, err error) {
	w.saving.Lock()
	defer w.saving.Unlock()
	all := w.deleted()
	if subject != "" && subject != deletedSubject || all == w.dismissed.Load() {
		return 0, nil
	}
	if err := w.file.Save(state.JSON(dismissedLosses{all})); err != nil {
		return 0, fmt.Errorf("cannot save the dismissal: %w", err)
	}
	w.dismissed.Store(all)
	return 1, nil
}
