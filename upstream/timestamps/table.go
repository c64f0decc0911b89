// Package timestamps corrects the times that a sidecar has given its messages, once a step of the wall clock shows
// that they were wrong. Records never change: a correction is a shift that is added on the way out.
//
// The log is divided into periods, one for each setting of the clock. A step gives the periods of its boot a new dating,
// and the Table a new revision. Each source adopts that revision with a cut, from the first offset that it has never sent.
// So the times of a message follow from the file alone, which is saved before a cut is used. A power cut leaves:
//
//	before a step is saved   the stored times, unless the next process runs in the same boot and so finds the step
//	before a cut is saved    the source's earlier cuts; nothing has been sent with the new one
//	after a failed save      the same, but forwarding has continued, so a repeated message may have another time
package timestamps

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// maxPeriods bounds the file. The messages of older periods leave with their stored times.
const maxPeriods = 256

// content is the saved Table. Its slices are replaced, never changed, so a View needs no lock.
type content struct {
	Revision int64            `json:"revision,omitempty"`
	Periods  []period         `json:"periods"`        // in the order of the log
	Cuts     map[string][]cut `json:"cuts,omitempty"` // by source, the oldest first
}

func (c *content) check() error {
	if slices.ContainsFunc(c.Periods, func(p period) bool { return len(p.Datings) == 0 }) {
		return errors.New("a period has no dating")
	}
	return nil
}

// A Table has the corrections of one spool. Its methods may be called concurrently.
type Table struct {
	spool *spool.Spool
	file  *state.File
	saver *state.Saver

	mu       sync.Mutex // taken under the spool's append lock, and never held across a save
	content  content
	followed clock.Reading // the last one that the periods have followed
}

// Open reads the table at path, before the spool takes new messages.
func Open(sp *spool.Spool, fsys segment.FS, path string, log *slog.Logger) (*Table, error) {
	t := &Table{spool: sp, file: state.NewFileWithDir(fsys, path, log)}
	saved, err := state.LoadJSON(t.file, (*content).check)
	if err != nil {
		return nil, fmt.Errorf("cannot read the corrections of timestamps: %w", err)
	}
	if saved != nil {
		t.content = *saved
	}
	if t.content.Cuts == nil {
		t.content.Cuts = map[string][]cut{}
	}
	t.saver = state.NewSaver(state.SaverOptions{
		Save: t.save, Interval: time.Second, Activity: sp.Activity(), Due: t.follow,
		Logger: log, Subject: "the corrections of timestamps", Effect: "forwarding continues, but a crash now can lose them",
	})
	sp.WatchClock(t.beginPeriod)
	_ = t.saver.Flush() // the Saver logs a failure, and Run tries again
	return t, nil
}

// Run saves each step of the clock until ctx ends, because the next boot could not find it.
func (t *Table) Run(ctx context.Context) {
	_ = t.saver.Run(ctx) // the Saver logs a failure
}

func (t *Table) save() error {
	t.mu.Lock()
	t.saver.Include()
	c := t.content
	c.Cuts = maps.Clone(c.Cuts)
	t.mu.Unlock()
	write := func() error { return t.file.Save(state.JSON(c)) }
	if c.Revision == 0 { // no message depends on it
		return write()
	}
	return t.spool.UseBallast(write)
}

// beginPeriod ends the open period, unless a new process continues it.
func (t *Table) beginPeriod(change spool.ClockChange) {
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.followLocked()
	r := change.Reading
	var kept []period
	for _, p := range t.content.Periods {
		if p.To == open && p.From <= change.Offset && p.sameBoot(r) && within(jitter, p.stored(), r.Wall) {
			return
		}
		if p.Last == open && !p.sameBoot(r) {
			p.Last = max(p.First, change.LastStoreTime)
		}
		p.To = min(p.To, change.Offset)
		if p.From < p.To && (p.sameBoot(r) || len(p.Datings) > 1 || p.fault(r) != "") {
			kept = append(kept, p)
		}
	}
	t.content.Periods = append(kept[max(len(kept)-maxPeriods+1, 0):], period{
		Boot: r.Boot, From: change.Offset, To: open, First: r.Time.UnixMilli(), Last: open, Datings: []dating{{Setting: r.Wall}},
	})
	t.dropUnusedCutsLocked()
	t.followed = clock.Reading{}
	t.saver.Soon()
}

// dropUnusedCutsLocked forgets the sources that have adopted none of the remaining corrections.
func (t *Table) dropUnusedCutsLocked() {
	oldest := t.content.Revision + 1
	for _, p := range t.content.Periods {
		if len(p.Datings) > 1 {
			oldest = min(oldest, p.Datings[1].Revision)
		}
	}
	maps.DeleteFunc(t.content.Cuts, func(_ string, cuts []cut) bool { return adopted(cuts) < oldest })
}

func (t *Table) follow() (changed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.followLocked()
}

// followLocked brings the periods of this boot up to date with the clock, and has a change saved.
func (t *Table) followLocked() (changed bool) {
	r := t.spool.Clock().Read()
	if r.Wall == t.followed.Wall && r.Best == t.followed.Best && r.Told == t.followed.Told && r.Core == t.followed.Core {
		return false
	}
	periods, next := slices.Clone(t.content.Periods), t.content.Revision+1
	for i, before := range periods {
		if p := &periods[i]; p.sameBoot(r) {
			p.follow(r, next)
			t.content.Revision = max(t.content.Revision, p.newest().Revision)
			changed = changed || p.newest() != before.newest() || p.Last != before.Last || p.Told != before.Told
		}
	}
	t.content.Periods, t.followed = periods, r
	if changed {
		t.saver.Soon()
	}
	return changed
}
