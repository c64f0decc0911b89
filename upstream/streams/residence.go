package streams

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool"
)

const (
	timelineFile = "residence.json"
	// The time between two saves is 1/clock.Precision of the longest wait, within these bounds.
	saveSoonest, saveLatest = 10 * time.Second, 10 * time.Minute
)

// A residence is the log's timeline and its file. It is saved under Table.work.
type residence struct {
	*clock.Timeline
	spool *spool.Spool
	file  *state.File
	saved clock.Reading // of the last attempt in this process
}

func openResidence(f *state.File, sp *spool.Spool, log *slog.Logger) (*residence, error) {
	loaded, err := state.LoadJSON[clock.TimelineState](f, nil)
	if err != nil {
		return nil, err
	}
	saved := *cmp.Or(loaded, new(clock.TimelineState))
	_, end, _ := sp.Extent()
	if saved.End() < end {
		saved = saved.WithStamps(sp.Clock(), backlogStamps(sp, saved.End()))
	}
	timeline, shortened := clock.NewTimeline(sp.Clock(), saved, end)
	r := &residence{Timeline: timeline, spool: sp, file: f}
	if shortened || loaded == nil { // a new file takes its room while there is some
		err = r.save()
	}
	if err != nil {
		log.Error("cannot save the ages of the streams' messages", "err", err)
	}
	return r, nil
}

// backlogStamps returns the store times of the first and the last message of each backlog, from a log offset on.
func backlogStamps(sp *spool.Spool, from int64) (stamps []clock.Stamp) {
	for q := range sp.Queues() {
		end := q.DispatchedMax()
		var offsets []int64
		for _, c := range q.Cursors() {
			if c.Offset() < end {
				offsets = append(offsets, c.Offset(), end-1)
			}
		}
		if len(q.Cursors()) == 0 && q.Min() < end { // the crash may have come before their first save
			offsets = append(offsets, q.Min(), end-1)
		}
		for _, offset := range offsets {
			_, at, err := sp.Measure(q, offset, offset+1)
			if err != nil || at < from {
				continue
			}
			ms := sp.StoreTime(q, offset)
			if ms >= 0 {
				stamps = append(stamps, clock.Stamp{Offset: at, Time: time.UnixMilli(ms)})
			}
		}
	}
	return stamps
}

// keep saves after a start, when the clock has been set or confirmed, and now and then while messages wait, of which
// oldest is the longest residence time. Otherwise a sidecar that keeps up writes nothing.
func (r *residence) keep(oldest time.Duration) error {
	now := r.spool.Clock().Read()
	due := oldest >= saveSoonest && now.Uptime-r.saved.Uptime >= min(max(oldest/clock.Precision, saveSoonest), saveLatest)
	if !due && now.Best == r.saved.Best && now.Wall.Zero == r.saved.Wall.Zero {
		return nil
	}
	return r.save()
}

func (r *residence) save() error {
	r.saved = r.spool.Clock().Read()
	_, end, _ := r.spool.Extent()
	return r.file.Save(state.JSON(r.State(end)))
}

// Age returns how long the record at a log offset has been in the spool. It may be short by 2 s and 1/clock.Precision.
func (t *Table) Age(logOffset int64) clock.Age { return t.timeline.Age(logOffset) }
