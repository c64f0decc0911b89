package consumequeue

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unique"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool/internal/progress"
	"github.com/sluicemq/sluice/spool/positions"
)

// A Cursor is a durable read position in a queue. Its methods may be called concurrently.
// Package spool exports them all.
type Cursor struct {
	name  string
	queue *Queue
	since int64 // the topic's deletedAt when the cursor was created

	offset, durable atomic.Int64
}

func newCursor(name string, q *Queue, since, offset, durable int64) *Cursor {
	c := &Cursor{name: unique.Make(name).Value(), queue: q, since: since}
	c.offset.Store(offset)
	c.durable.Store(durable)
	return c
}

// Name returns the cursor's name.
func (c *Cursor) Name() string { return c.name }

// Queue returns the cursor's queue.
func (c *Cursor) Queue() *Queue { return c.queue }

// Offset returns the queue offset of the next message to read.
func (c *Cursor) Offset() int64 { return c.offset.Load() }

// Durable returns the lowest offset that a restart could begin with.
func (c *Cursor) Durable() int64 { return c.durable.Load() }

// Life distinguishes the incarnations of a topic, also across restarts. Cursors created after a deletion
// have a greater number than earlier ones, as long as the log reaches back to the deletion.
func (c *Cursor) Life() int64 { return c.since }

func (c *Cursor) set() *CursorSet { return &c.queue.topic.store.cursors }

// Advance moves the cursor forward to an offset, never back. The move is durable within
// Options.CursorInterval, and when Spool.Run has returned.
func (c *Cursor) Advance(to int64) { c.advance(to, false) }

// AdvanceLazily is Advance for messages that do no harm if a crash has them read again. With
// Options.LazyCursors, the move alone causes no save before lazyInterval.
func (c *Cursor) AdvanceLazily(to int64) { c.advance(to, c.set().store.o.LazyCursors) }

func (c *Cursor) advance(to int64, lazily bool) {
	for at := c.Offset(); at < to; at = c.Offset() {
		if c.offset.CompareAndSwap(at, to) {
			c.set().noteMove(to-at, lazily)
		}
	}
}

// RetainsFrom returns the offset from which the cursor protects messages from deletion.
func (c *Cursor) RetainsFrom() int64 {
	if c.set().diskFull.Load() {
		// Nothing can be saved until something is deleted. At worst, a restart finds the cursor below
		// the queue's minimum and moves it there, past messages that were already read.
		return c.Offset()
	}
	return c.Durable()
}

// Cursors returns the queue's cursors, in a slice that must not be modified.
func (q *Queue) Cursors() []*Cursor {
	if list := q.cursors.Load(); list != nil {
		return *list
	}
	return nil
}

func (q *Queue) cursor(name string) *Cursor {
	for _, c := range q.Cursors() {
		if c.name == name {
			return c
		}
	}
	return nil
}

// A CursorSet is all cursors of a Store, and their files. Its methods may be called concurrently.
type CursorSet struct {
	store       *Store
	dirty       atomic.Bool
	retainAll   atomic.Bool
	diskFull    atomic.Bool // the last save failed for lack of space
	moved       wake.Signal
	movedLazily wake.Signal               // by moves that have not set dirty
	hurry       wake.Signal               // ends a pause of RunSave
	moves       atomic.Int64              // messages passed since the last save began
	movedFar    wake.Signal               // moves has reached fewMoves
	savedAt     atomic.Pointer[time.Time] // when the last attempt to save ended
	lost        atomic.Int64              // messages deleted before a cursor read them

	progress       *progress.File // nil in a replicated store
	progressFailed atomic.Bool

	saveMu     longlock.Mutex // taken before mu
	file       *positions.File
	beforeSave func() // may be nil
	minSince   int64  // see loadSince

	mu  sync.Mutex
	all []*Cursor // only appended to or replaced, so a copy of the slice stays valid
	// placeholders retain queues whose cursors may be lost, until these get a cursor or placeholdersEnd.
	// In a follower they stand for the leader's floors, and do not expire.
	placeholders    map[*Queue]*Cursor
	placeholdersEnd time.Time
}

// Get returns the cursor with that name in q, creating it at offset start if necessary. A new cursor
// becomes durable with the next save, so thousands share a few saves and a full disk stops no reader.
func (set *CursorSet) Get(name string, q *Queue, start int64) *Cursor {
	if c := q.cursor(name); c != nil {
		return c
	}
	set.store.mu.Lock() // waits for a deletion in progress
	since := q.topic.deletedAt.Load()
	set.store.mu.Unlock()
	c := newCursor(name, q, since, start, start)
	set.resume(c) // a crash may have come before its first save
	c = set.add(c)
	set.markDirty()
	return c
}

// add adds c and returns it, or returns the queue's existing cursor with that name.
func (set *CursorSet) add(c *Cursor) *Cursor {
	set.mu.Lock()
	defer set.mu.Unlock()
	if existing := c.queue.cursor(c.name); existing != nil {
		return existing
	}
	set.all = append(set.all, c)
	list := append(slices.Clone(c.queue.Cursors()), c)
	c.queue.cursors.Store(&list)
	delete(set.placeholders, c.queue)
	return c
}

// remove drops the cursors for which drop is true, and reports whether there were any.
func (set *CursorSet) remove(drop func(*Cursor) bool) bool {
	set.mu.Lock()
	defer set.mu.Unlock()
	if !slices.ContainsFunc(set.all, drop) {
		return false
	}
	kept := make([]*Cursor, 0, len(set.all))
	for _, c := range set.all {
		if !drop(c) {
			kept = append(kept, c)
			continue
		}
		list := slices.DeleteFunc(slices.Clone(c.queue.Cursors()), drop)
		c.queue.cursors.Store(&list)
	}
	set.all = kept
	return true
}

// All returns the cursors in the order of their creation, in a slice that must not be modified.
func (set *CursorSet) All() []*Cursor {
	set.mu.Lock()
	defer set.mu.Unlock()
	return set.all
}

// RetainAll gives every queue, also a later one, a placeholder at its oldest message.
func (set *CursorSet) RetainAll() { set.retainAll.Store(true) }

// Retaining is All plus the placeholders.
func (set *CursorSet) Retaining() []*Cursor {
	if set.retainAll.Load() {
		var all []*Cursor
		for _, q := range set.store.All() {
			all = append(all, newCursor("(all)", q, 0, q.StoredMin(), q.StoredMin()))
		}
		return all
	}
	set.mu.Lock()
	defer set.mu.Unlock()
	if !set.store.follower() && time.Now().After(set.placeholdersEnd) {
		set.placeholders = nil
	}
	return slices.AppendSeq(slices.Clip(set.all), maps.Values(set.placeholders))
}

// Floors returns the lowest retained offset of each queue that has a cursor.
func (set *CursorSet) Floors() map[*Queue]int64 {
	floors := make(map[*Queue]int64)
	for _, c := range set.Retaining() {
		at := c.RetainsFrom()
		if floor, ok := floors[c.queue]; !ok || at < floor {
			floors[c.queue] = at
		}
	}
	return floors
}

// addPlaceholder is for recovery, or needs mu.
func (set *CursorSet) addPlaceholder(q *Queue, name string, at int64, until time.Time) {
	if set.placeholders == nil {
		set.placeholders = make(map[*Queue]*Cursor)
	}
	set.placeholders[q], set.placeholdersEnd = newCursor(name, q, 0, at, at), until
}

// DropPlaceholder ends the wait for a queue's lost cursors.
func (set *CursorSet) DropPlaceholder(q *Queue) {
	set.mu.Lock()
	defer set.mu.Unlock()
	delete(set.placeholders, q)
}

// skipDeleted moves the cursors that retention has overtaken. That happens only where cursors do not retain messages.
func (set *CursorSet) skipDeleted() {
	if set.store.o.CursorsStay {
		return
	}
	for _, c := range set.All() {
		if at, to := c.Offset(), c.queue.StoredMin(); at < to {
			set.reportLost(c.name, c.queue, at, to)
			c.Advance(to)
		}
	}
}

func (set *CursorSet) reportLost(name string, q *Queue, from, to int64) {
	set.lost.Add(to - from)
	set.store.logger.Error("messages deleted before a cursor read them", "cursor", name, "topic", q.Topic(), "queue", q.id, "from", from, "to", to)
}

// Remove durably removes the cursors with that name from some queues.
func (set *CursorSet) Remove(name string, queues []*Queue) error {
	chosen := make(map[*Queue]bool, len(queues))
	for _, q := range queues {
		chosen[q] = true
	}
	set.remove(func(c *Cursor) bool { return c.name == name && chosen[c.queue] })
	set.pauseSaves(set.voidProgress)
	defer set.store.dir.SpaceCheck.Notify()
	return set.Save()
}

// Rewind moves each cursor back to the given offset, or to its queue's minimum if that is later.
// pauseRetention must call its argument while no segment can be deleted. The caller should call Save afterwards.
func (set *CursorSet) Rewind(to map[*Cursor]int64, pauseRetention func(func())) {
	// Retention saves cursors under its lock. A leader's does not, and must not wait for a save either.
	outer, inner := pauseRetention, set.pauseSaves
	if set.store.replicated() {
		outer, inner = inner, outer
	}
	outer(func() { inner(func() { set.rewind(to) }) })
}

func (set *CursorSet) pauseSaves(f func()) {
	set.saveMu.Lock()
	defer set.saveMu.Unlock()
	f()
}

func (set *CursorSet) rewind(to map[*Cursor]int64) {
	set.voidProgress()
	for c, offset := range to {
		offset = min(max(offset, c.queue.Min()), c.Offset())
		c.offset.Store(offset)
		c.durable.Store(min(offset, c.Durable()))
	}
}

// Rename durably replaces cursors in some queues by cursors with new names. names maps old names to new ones.
func (set *CursorSet) Rename(names map[string]string, queues []*Queue) error {
	replaced, renamed := map[*Cursor]bool{}, map[*Cursor]string{}
	for _, q := range queues {
		for from, to := range names {
			replaced[q.cursor(to)] = true
			if c := q.cursor(from); c != nil {
				renamed[c] = to
			}
		}
	}
	set.saveMu.Lock() // no save may see half of the change
	set.voidProgress()
	set.remove(func(c *Cursor) bool { return replaced[c] })
	for old, name := range renamed { // added first, so that the messages are always retained
		set.add(newCursor(name, old.queue, old.since, old.Offset(), old.Durable()))
	}
	set.remove(func(c *Cursor) bool { return renamed[c] != "" })
	set.saveMu.Unlock()
	return set.Save()
}
