package upstream

import (
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/streams"
)

// backlogDeleted is reported when a full broker with `delete_unread` has deleted messages before its routes had sent them.
var backlogDeleted = health.Kind{Code: "backlog-deleted", Severity: health.Degraded, Leftover: true,
	Fix: "'sluice gaps' lists them. Once the route works, send them again with 'sluice upstream replay' at their edges, " +
		"which also repeats later messages. Then run 'sluice status dismiss routes'."}

// deletedSubject is the subject of backlogDeleted.
const deletedSubject = "routes"

// A spaceWatch follows a broker's space for its routes, and reports what a lack of it has deleted.
type spaceWatch struct {
	*Router
	backlogs backlogWatch
	periods  unsentPeriods

	saving    longlock.Mutex
	file      *state.File
	dismissed atomic.Int64
}

// dismissedLosses is the content of a spaceWatch's file.
type dismissedLosses struct {
	Messages int64 `json:"messages"` // how many had been deleted in all at the last dismissal
}

func openSpaceWatch(r *Router, broker string) *spaceWatch {
	o := &r.o
	w := &spaceWatch{Router: r, file: state.NewFileWithDir(o.FS, filepath.Join(o.Dir, "lanes", "dismissed.json"), o.Logger)}
	saved, err := state.LoadValue[dismissedLosses](w.file)
	if err != nil {
		o.Logger.Warn("cannot read which losses were dismissed; reporting all again", "err", err)
	}
	w.dismissed.Store(min(saved.Messages, w.deleted()))
	w.backlogs.Router = r
	w.backlogs.broker = broker
	w.periods.spool, w.periods.log, w.periods.byQueue = r.spool, o.Logger, map[*spool.Queue][]period{}
	w.backlogs.measure()
	r.spool.HoldBy(w.beforeDeletion)
	return w
}

// beforeDeletion is a spool.Holder that never objects. It has work only if the store has filled faster than run follows.
func (w *spaceWatch) beforeDeletion(before int64) error {
	if !w.spool.KeepsUnread() && w.backlogs.latest.Load().oldest < before {
		w.periods.scan(before)
	}
	return nil
}

// run follows the store until ctx ends.
func (w *spaceWatch) run(ctx context.Context) {
	ticker := w.spool.Activity().NewTicker(measureInterval)
	defer ticker.Stop()
	for {
		w.Streams.Follow()
		w.Lanes.RecordDeletions()
		if len(w.Settings().Lanes) > 0 { // without routes, a broker's topics are for consumers
			w.Unrouted.LogNew(ctx)
		}
		w.backlogs.measure()
		if len(w.backlogs.latest.Load().atRisk()) > 0 {
			begin, _, _ := w.spool.Extent()
			w.periods.scan(begin + 2*w.spool.SegmentBytes())
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.Next():
		}
	}
}

// deleted returns the messages that a lack of space has cost since the store was created.
func (w *spaceWatch) deleted() int64 { return w.Streams.LostTo(streams.StoreFull) }

// Problems implements health.Part.
func (w *spaceWatch) Problems() []health.Problem {
	var found health.List
	if n := w.deleted() - w.dismissed.Load(); n > 0 {
		found.Addf(backlogDeleted, deletedSubject, "the broker has deleted %d messages for lack of space before its routes had sent them%s", n, w.periodOf(n))
	}
	return append(found, w.backlogs.Problems()...)
}

// periodOf returns the end of a sentence about the latest deleted messages. A sum that an earlier release has not
// kept up covers too few of them.
func (w *spaceWatch) periodOf(messages int64) string {
	p := w.Streams.DeletedPeriod()
	if p.Messages < messages || p.StoredFrom.IsZero() {
		return ""
	}
	return "; replay from " + p.StoredFrom.Format(time.RFC3339)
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
	_ = w.Streams.ResetDeletedPeriod() // otherwise the next period begins too early, which is safe
	return 1, nil
}
