package pop

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/spool/segment"
)

// A checkFile is the text of popInFlight.json: check points by row number.
type checkFile struct {
	Checks map[int64]*checkRow `json:"inFlight"`
}

func (f *checkFile) check() error {
	if f.Checks == nil {
		return errors.New("has no inFlight")
	}
	return nil
}

// A checkRow is one check point: a handle's words, and what is left.
type checkRow struct {
	Topic     string  `json:"topic"`
	Group     string  `json:"group"`
	Queue     int32   `json:"queue"`
	Start     int64   `json:"start"`
	Popped    int64   `json:"popTime"`
	Visible   int64   `json:"visible"` // again, ms since 1970
	Wait      int64   `json:"wait"`    // until then from the time it was saved, ms
	End       int64   `json:"end"`     // log offset of the last message
	Distances []int32 `json:"offsets"` // from start, of the messages not acknowledged

	FirstPopped int64  `json:"firstPopTime,omitempty"`
	Attempt     string `json:"attempt,omitempty"`
	Lease       string `json:"lease,omitempty"`
	NotBefore   string `json:"notBefore,omitempty"` // Visible as a duetime.Mark
}

// remaining returns the ms until the messages are visible again. The wall clock decides only after a reboot or a fail-over.
func (r *checkRow) remaining(wall int64) int64 {
	end, sameBoot := duetime.MarkedEnd([]byte(r.NotBefore))
	if sameBoot {
		return min(time.Until(end).Milliseconds(), r.Wait)
	}
	return min(r.Visible-wall, r.Wait)
}

// A keeper makes an inflight table durable.
type keeper struct {
	*inflight
	mu   sync.Mutex // held over a save
	file *statefile.File[checkFile]
	now  func() time.Time // wall clock
	// number is that of the save that runs, or of the last one; guarded by inflight.mu.
	number int64
	leases *leaseTable
	final  bool // see lease.savedName; guarded by inflight.mu
}

// loaded is the number that stands for all saves before the table was opened.
const loaded = 1

// open loads the table. committed tells how far a group has read a queue; what is behind
// that will be popped again anyway.
func (k *keeper) open(fsys segment.FS, path string, log *slog.Logger, committed func(place) int64) error {
	k.file, k.number = statefile.New(fsys, path, log, (*checkFile).check), loaded
	k.opened = k.now().UnixMilli()
	state, lost, err := k.file.LoadOrSetAside(k.now())
	if err != nil {
		return fmt.Errorf("messages in flight: %w", err)
	}
	if lost {
		log.Error("lost the record of unacknowledged pops; those messages are not redelivered", "path", path)
	}
	if state == nil {
		return nil
	}
	k.inflight.mu.Lock()
	defer k.inflight.mu.Unlock()
	wall := k.now().UnixMilli()
	for id, row := range state.Checks {
		k.rows = max(k.rows, id)
		if row != nil && !k.restoreLocked(id, row, wall, committed(place{row.Topic, row.Group, row.Queue})) {
			k.touchLocked(&check{row: id, saved: loaded}) // the row is to go
		}
	}
	return nil
}

// restoreLocked puts a row's check point into the table, unless nothing is left of it. When
// the wall clock was set back meanwhile it does not wait for that.
func (k *keeper) restoreLocked(id int64, row *checkRow, wall, committed int64) bool {
	p := place{row.Topic, row.Group, row.Queue}
	kept := row.Distances[:0]
	for _, d := range row.Distances {
		if row.Start+int64(d) < committed && len(kept) < maxMessages {
			kept = append(kept, d)
		}
	}
	if len(kept) == 0 {
		return false
	}
	l := k.lanes[p]
	if l == nil {
		l = &lane{place: p, next: committed}
		k.lanes[p] = l
	}
	d := delivery{l, row.Start, row.Popped}
	if k.checks[d] != nil {
		return false
	}
	wait, held := row.remaining(wall), k.leases.grant(row.Lease, nil)
	k.addLocked(&check{
		delivery: d, due: k.inflight.now() + time.Duration(max(wait, 0))*time.Millisecond, end: row.End,
		offsets: kept, left: 1<<len(kept) - 1, row: id, saved: loaded,
		firstPopped: row.FirstPopped, attempt: row.Attempt, lease: held, limit: held.limitIn(longestRestored),
	})
	return true
}

// save makes all changes durable. It returns at once when there is none.
func (k *keeper) save() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	change, taken := k.changes()
	if len(change.Checks) == 0 {
		return nil
	}
	if err := k.file.Save(change, k.whole); err != nil {
		k.giveBack(taken)
		return fmt.Errorf("messages in flight: %w", err)
	}
	return nil
}

// settle leaves everything in one file.
func (k *keeper) settle() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.file.Settle(k.whole); err != nil {
		return fmt.Errorf("messages in flight: %w", err)
	}
	return nil
}

// changes are the rows that differ from the file. What was popped and acknowledged since
// the last save was never there.
func (k *keeper) changes() (change *checkFile, taken []*check) {
	k.inflight.mu.Lock()
	defer k.inflight.mu.Unlock()
	taken, k.stale = k.stale, nil
	k.number++
	change = &checkFile{Checks: map[int64]*checkRow{}}
	for _, c := range taken {
		c.stale = false
		if c.left != 0 {
			change.Checks[c.row] = k.rowLocked(c)
			k.wroteLocked(c)
		} else if c.saved != 0 {
			change.Checks[c.row] = nil
		}
	}
	return change, taken
}

func (k *keeper) wroteLocked(c *check) {
	if c.saved == 0 {
		c.saved = k.number
	}
}

// giveBack is for changes that could not be saved. What has ended, and no earlier save had,
// is left out: groups may read on for hours while the disk is full. Should the file have some
// of it, it comes again after a crash.
func (k *keeper) giveBack(taken []*check) {
	k.inflight.mu.Lock()
	defer k.inflight.mu.Unlock()
	for _, c := range taken {
		k.touchLocked(c)
	}
	k.stale = slices.DeleteFunc(k.stale, func(c *check) bool {
		if c.saved == k.number {
			c.saved = 0
		}
		c.stale = c.left != 0 || c.saved != 0
		return !c.stale
	})
}

func (k *keeper) whole() *checkFile {
	k.inflight.mu.Lock()
	defer k.inflight.mu.Unlock()
	f := &checkFile{Checks: make(map[int64]*checkRow, len(k.checks))}
	for _, c := range k.checks {
		f.Checks[c.row] = k.rowLocked(c)
		k.wroteLocked(c)
	}
	return f
}

func (k *keeper) rowLocked(c *check) *checkRow {
	wait := max(c.due-k.inflight.now(), 0).Milliseconds()
	row := &checkRow{
		Topic: c.lane.topic, Group: c.lane.group, Queue: c.lane.queue, Start: c.start, Popped: c.popped, End: c.end,
		Visible: k.now().UnixMilli() + wait, Wait: wait, NotBefore: duetime.Mark(time.Now().Add(time.Duration(wait) * time.Millisecond)),
		FirstPopped: c.firstPopped, Attempt: c.attempt, Lease: c.lease.savedName(k.final),
	}
	for _, offset := range c.unacknowledged() {
		row.Distances = append(row.Distances, int32(offset-c.start))
	}
	return row
}
