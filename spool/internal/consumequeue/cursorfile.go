package consumequeue

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/positions"
	"github.com/sluicemq/sluice/spool/segment"
)

// Each save wears the flash, so cursors that have moved by fewer than fewMoves messages in total wait
// up to SlowSaveFactor intervals.
const (
	fewMoves       = 1000
	SlowSaveFactor = 5
)

// lazyInterval is how much longer few moves by Cursor.AdvanceLazily wait.
const lazyInterval = 30 * time.Second

func (set *CursorSet) markDirty() {
	if !set.dirty.Swap(true) {
		set.moved.Notify()
		set.store.dir.Activity.Note()
	}
}

func (set *CursorSet) noteMove(messages int64, lazily bool) {
	if set.moves.Add(messages) >= fewMoves {
		set.movedFar.Notify()
	} else if lazily {
		set.movedLazily.Notify()
		return
	}
	set.markDirty()
}

// BeforeSave sets a function, or nil, that each save calls after it has read the offsets and before it writes them.
func (set *CursorSet) BeforeSave(f func()) {
	set.saveMu.Lock()
	defer set.saveMu.Unlock()
	set.beforeSave = f
}

// Save makes all cursors durable.
func (set *CursorSet) Save() error {
	if set.store.follower() {
		return nil
	}
	set.saveMu.Lock()
	defer set.saveMu.Unlock()
	set.dirty.Store(false)
	set.moves.Store(0)
	set.movedFar.Clear()
	set.movedLazily.Clear()
	list := cursorList{cursors: set.All(), minSince: set.minSince}
	list.offsets = make([]int64, len(list.cursors))
	for i, c := range list.cursors {
		list.offsets[i] = c.Offset()
	}
	if set.beforeSave != nil {
		set.beforeSave()
	}
	err := set.store.dir.WithBallast(func() error { return set.file.Save(list) })
	now := time.Now()
	set.savedAt.Store(&now)
	set.diskFull.Store(segment.NoSpace(err))
	if err != nil {
		set.markDirty()
		return fmt.Errorf("save cursors: %w", err)
	}
	for i, c := range list.cursors {
		c.durable.Store(list.offsets[i])
	}
	if set.progress != nil {
		set.progress.Saved(set.file.Sequence())
	}
	return nil
}

// A cursorList is a positions.List of cursors with their offsets at one moment.
type cursorList struct {
	cursors  []*Cursor
	offsets  []int64
	minSince int64
}

func (l cursorList) Len() int { return len(l.cursors) }

func (l cursorList) At(i int) positions.Position {
	c := l.cursors[i]
	return positions.Position{Name: c.name, Topic: c.queue.Topic(), Queue: c.queue.id, Offset: l.offsets[i], Since: max(c.since, l.minSince)}
}

// Unsaved returns by how many messages the cursors have moved since they were saved.
func (set *CursorSet) Unsaved() (n int64) {
	for _, c := range set.All() {
		n += c.Offset() - c.Durable()
	}
	return n
}

// JustSaved reports whether a save, successful or not, has ended within the last CursorInterval.
func (set *CursorSet) JustSaved() bool {
	at := set.savedAt.Load()
	return at != nil && time.Since(*at) < set.store.o.CursorInterval
}

// SaveSoon makes RunSave save moved cursors without waiting for its interval, unless the last save failed.
func (set *CursorSet) SaveSoon() { set.hurry.Notify() }

// DiskFull reports whether the last save failed for lack of space.
func (set *CursorSet) DiskFull() bool { return set.diskFull.Load() }

// RunSave saves moved cursors until ctx ends, and spends at most a tenth of the time on it. urgent
// reports that appends are being rejected, in which case small moves do not wait longer.
func (set *CursorSet) RunSave(ctx context.Context, urgent func() bool) {
	hurry := set.hurry // nil after a failure
	for restUntil := time.Now(); set.awaitMove(ctx); {
		unhurried := set.awaitSave(ctx, max(time.Until(restUntil), 0), hurry, urgent())
		if ctx.Err() != nil {
			return
		}
		start := time.Now()
		if set.dirty.Load() {
			err := set.Save()
			if err != nil && hurry != nil {
				set.store.logger.Error("cannot save cursors; retrying", "err", err)
			}
			if hurry = set.hurry; err != nil {
				hurry = nil
			}
			if !unhurried || err != nil || urgent() { // otherwise retention's next regular pass is early enough
				set.store.dir.SpaceCheck.Notify()
			}
		}
		restUntil = time.Now().Add(9 * time.Since(start))
	}
}

// awaitMove waits for a move that must be saved. It returns false if ctx ends first.
func (set *CursorSet) awaitMove(ctx context.Context) bool {
	select {
	case <-set.moved:
		return true
	case <-ctx.Done():
		return false
	case <-set.movedLazily:
	}
	select {
	case <-set.moved:
		return true
	case <-ctx.Done():
		return false
	case <-set.hurry:
		set.hurry.Notify() // for awaitSave
	case <-time.After(lazyInterval):
	}
	set.markDirty()
	set.moved.Clear()
	return true
}

// awaitSave waits for rest and one interval, or SlowSaveFactor intervals while few messages are unsaved. hurry ends the wait.
// It reports whether it has waited for all those intervals.
func (set *CursorSet) awaitSave(ctx context.Context, rest time.Duration, hurry wake.Signal, urgent bool) (unhurried bool) {
	interval := set.store.o.CursorInterval
	earliest := time.Now().Add(rest + interval)
	if !urgent && set.Unsaved() < fewMoves {
		select {
		case <-set.movedFar:
		case <-time.After(rest + SlowSaveFactor*interval):
			return true
		case <-ctx.Done():
		case <-hurry:
			return false
		}
	}
	wake.SleepOr(ctx, time.Until(earliest), hurry)
	return false
}

// load reads the cursors and moves each into its queue's range. Cursors that moved back are saved at
// once, or a later start would skip the new messages at their offsets. That may fail on a full disk
// unless mustSave is set.
func (set *CursorSet) load(mustSave bool) error {
	saved, err := set.openFile()
	if err != nil {
		return err
	}
	if set.store.replicated() {
		set.minSince = set.store.tombstoneHorizon()
	}
	rewound := false
	for _, p := range saved {
		if commitlog.ValidTopic(p.Topic) && p.Queue >= 0 && set.restore(p) {
			rewound = true
		}
	}
	set.loadProgress()
	if !rewound {
		return nil
	}
	if err = set.Save(); segment.NoSpace(err) && !mustSave {
		set.store.logger.Error("cannot save rewound cursors: disk full", "err", err)
		return nil
	}
	return err
}

func (set *CursorSet) openFile() ([]positions.Position, error) {
	dir := set.store.dir
	file, saved, fallback, _, err := positions.Open(dir.StateFS(), dir.Root)
	set.file = file
	if errors.Is(fallback, positions.ErrMovesLost) {
		err = dir.Quarantine(positions.MovesFile)
	}
	return saved, err
}

// restore adds a saved cursor and reports whether it had to move back.
func (set *CursorSet) restore(p positions.Position) (rewound bool) {
	q, at := set.store.Queue(p.Topic, p.Queue), p.Offset
	since := q.topic.deletedAt.Load()
	if p.Since < since { // a crash interrupted the topic's deletion
		at, rewound = q.Min(), true
	}
	if end := q.target.Tail().Next; at > end { // includes messages that are stored but not dispatched yet
		set.store.logger.Error("a cursor is beyond the end of its queue; moving it back", "cursor", p.Name, "topic", p.Topic, "queue", p.Queue, "from", at, "to", end)
		at, rewound = end, true
	}
	if first := q.Min(); at < first && !set.store.o.CursorsStay {
		set.reportLost(p.Name, q, at, first)
		at = first
	}
	set.add(newCursor(p.Name, q, set.loadSince(p, since), at, at))
	if at != p.Offset {
		set.markDirty()
	}
	return rewound
}

// loadSince returns the Since of a saved cursor whose topic was last deleted at deletedAt.
//
// A follower may keep a tombstone longer than its leader, and must not take the leader's cursors for
// those of the deleted topic. So a leader saves at least minSince, which is beyond every tombstone that
// it has dropped and before every future one. Such a cursor keeps the 0 that it had on the leader.
func (set *CursorSet) loadSince(p positions.Position, deletedAt int64) int64 {
	if s := set.store; !s.replicated() || p.Since <= deletedAt || p.Since >= s.log.End() {
		return deletedAt
	}
	set.minSince = max(set.minSince, p.Since)
	return 0
}
