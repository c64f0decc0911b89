package spool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unique"

	"github.com/sluicemq/sluice/spool/positions"
	"github.com/sluicemq/sluice/spool/segment"
)

// A Cursor is a durable read position in a queue. All methods may be called
// concurrently.
type Cursor struct {
	name  string
	queue *Queue
	since int64 // log offset where the topic was deleted last, before the cursor was made

	offset  atomic.Int64
	durable atomic.Int64
}

// A CursorInfo describes one cursor.
type CursorInfo struct {
	Name    string
	Topic   string
	QueueID int32
	Offset  int64 // next message to be read
	Durable int64 // what a restart begins with
}

// cursorSet is all cursors and the files that remember them.
type cursorSet struct {
	file  *positions.File // used by one save at a time, under saving
	dirty atomic.Bool
	// noRoom says that the last save failed because the disk is full.
	noRoom atomic.Bool
	wake   chan struct{}

	saving     sync.Mutex
	beforeSave func() // guarded by saving; may be nil

	mu sync.Mutex
	// all is appended to or replaced, so a copy of the slice stays valid. Lookups go through Queue.Cursors.
	all []*Cursor
	// standIns hold queues whose cursors may be lost, until they get one or standInsEnd.
	standIns    map[*Queue]*Cursor
	standInsEnd time.Time
}

// Name is the cursor's name.
func (c *Cursor) Name() string { return c.name }

// Queue is the queue that the cursor is in.
func (c *Cursor) Queue() *Queue { return c.queue }

// Offset is the queue offset of the next message to be read.
func (c *Cursor) Offset() int64 { return c.offset.Load() }

// Durable is the offset that a restart begins with.
func (c *Cursor) Durable() int64 { return c.durable.Load() }

// Life tells the lives of a topic apart, also across restarts: cursors that are made after it was
// deleted have a greater number than those before, for as long as the log reaches back to then.
func (c *Cursor) Life() int64 { return c.since }

// Advance moves the cursor forward to an offset; it never goes back. The move
// is durable within CursorInterval, and when Run has returned.
func (c *Cursor) Advance(to int64) {
	for {
		at := c.offset.Load()
		if to <= at {
			return
		}
		if c.offset.CompareAndSwap(at, to) {
			break
		}
	}
	c.queue.spool.cursors.changed()
}

// holdsFrom is the offset from which on the cursor keeps messages from being deleted.
func (c *Cursor) holdsFrom() int64 {
	if c.queue.spool.cursors.noRoom.Load() {
		// On a full disk no position can be made durable before something is
		// deleted. What was passed was passed: at worst a restart finds the
		// cursor below the queue's minimum and moves it there.
		return c.offset.Load()
	}
	return c.durable.Load()
}

// standIn holds a queue from an offset on, in memory only. It is for recovery.
func (set *cursorSet) standIn(q *Queue, at int64, until time.Time) {
	c := &Cursor{name: "(lost)", queue: q}
	c.offset.Store(at)
	c.durable.Store(at)
	if set.standIns == nil {
		set.standIns = make(map[*Queue]*Cursor)
	}
	set.standIns[q], set.standInsEnd = c, until
}

// holding is list and the stand-ins.
func (set *cursorSet) holding() []*Cursor {
	set.mu.Lock()
	if time.Now().After(set.standInsEnd) {
		set.standIns = nil
	}
	standIns := slices.Collect(maps.Values(set.standIns))
	set.mu.Unlock()
	return append(slices.Clip(set.list()), standIns...)
}

// changed has the cursors saved soon.
func (set *cursorSet) changed() {
	if !set.dirty.Swap(true) {
		nudge(set.wake)
	}
}

// Cursor returns the cursor of that name in q. One that does not exist is made
// at offset start. It holds its messages from then on, and is durable as soon as a move
// would be: thousands that are made one after the other share a few saves, and a full
// disk does not keep anybody from reading.
func (s *Spool) Cursor(name string, q *Queue, start int64) (*Cursor, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.life.RUnlock()
	set := &s.cursors
	if c := q.cursor(name); c != nil {
		return c, nil
	}
	c := &Cursor{name: unique.Make(name).Value(), queue: q, since: s.deletedAt(q.topic)}
	c.offset.Store(start)
	c.durable.Store(start)
	c = set.add(c)
	set.changed()
	return c, nil
}

// cursor returns the queue's cursor of that name, or nil.
func (q *Queue) cursor(name string) *Cursor {
	for _, c := range q.Cursors() {
		if c.name == name {
			return c
		}
	}
	return nil
}

// add returns the cursor that is there by then: c, unless another was first.
func (set *cursorSet) add(c *Cursor) *Cursor {
	set.mu.Lock()
	defer set.mu.Unlock()
	if first := c.queue.cursor(c.name); first != nil {
		return first
	}
	set.all = append(set.all, c)
	list := append(slices.Clone(c.queue.Cursors()), c)
	c.queue.cursors.Store(&list)
	delete(set.standIns, c.queue)
	return c
}

// remove drops the cursors for which drop is true, and reports whether there were any.
func (set *cursorSet) remove(drop func(*Cursor) bool) bool {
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

// Cursors returns the cursors in the queue, in a slice that must not be changed.
func (q *Queue) Cursors() []*Cursor {
	if list := q.cursors.Load(); list != nil {
		return *list
	}
	return nil
}

// GiveUp moves all cursors to an offset, and hides the messages before it until the spool
// is opened again.
func (q *Queue) GiveUp(before int64) {
	for _, c := range q.Cursors() {
		c.Advance(before)
	}
	q.raiseFloor(before)
}

// Cursors describes all cursors, sorted by name, topic and queue.
func (s *Spool) Cursors() []CursorInfo {
	cs := slices.Clone(s.cursors.list())
	slices.SortFunc(cs, func(a, b *Cursor) int {
		return cmp.Or(strings.Compare(a.name, b.name), strings.Compare(a.queue.Topic(), b.queue.Topic()), cmp.Compare(a.queue.id, b.queue.id))
	})
	infos := slices.Grow([]CursorInfo(nil), len(cs))
	for _, c := range cs {
		infos = append(infos, CursorInfo{c.name, c.queue.Topic(), c.queue.id, c.offset.Load(), c.durable.Load()})
	}
	return infos
}

// list returns all cursors in the order of their creation, in a slice that must not be changed.
func (set *cursorSet) list() []*Cursor {
	set.mu.Lock()
	defer set.mu.Unlock()
	return set.all
}

// RemoveCursors forgets the cursors of that name in some queues, durably: they hold back
// nothing any more.
func (s *Spool) RemoveCursors(name string, queues ...*Queue) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.life.RUnlock()
	chosen := make(map[*Queue]bool, len(queues))
	for _, q := range queues {
		chosen[q] = true
	}
	s.cursors.remove(func(c *Cursor) bool { return c.name == name && chosen[c.queue] })
	err := s.saveCursors()
	s.nudgeRetain()
	return err
}

// BeforeCursorSave sets a function, or nil, that each save of the cursors calls after it has read their
// offsets and before it writes them. State that f makes durable is thus never older than a durable cursor.
// f must not save cursors or wait for a caller that does.
func (s *Spool) BeforeCursorSave(f func()) {
	s.cursors.saving.Lock()
	defer s.cursors.saving.Unlock()
	s.cursors.beforeSave = f
}

// saveCursors makes all positions durable.
func (s *Spool) saveCursors() error { return s.writeCursors((*positions.File).SaveList) }

// writeCursors passes all positions to a way of saving them. They count as durable only
// after that.
func (s *Spool) writeCursors(save func(*positions.File, positions.List) error) error {
	set := &s.cursors
	set.saving.Lock()
	defer set.saving.Unlock()
	set.dirty.Store(false)
	cs := set.list()
	offsets := make([]int64, len(cs))
	for i, c := range cs {
		offsets[i] = c.offset.Load()
	}
	if set.beforeSave != nil {
		set.beforeSave()
	}
	err := save(set.file, cursorList{cs, offsets})
	if segment.NoSpace(err) {
		s.dropBallast()
		err = save(set.file, cursorList{cs, offsets})
	}
	set.noRoom.Store(segment.NoSpace(err))
	if err != nil {
		set.dirty.Store(true)
		nudge(set.wake) // moves from now on do not
		return fmt.Errorf("save cursors: %w", err)
	}
	for i, c := range cs {
		c.durable.Store(offsets[i])
	}
	return nil
}

// A cursorList is a positions.List of cursors with the offsets that they had at one moment.
type cursorList struct {
	cursors []*Cursor
	offsets []int64
}

func (l cursorList) Len() int { return len(l.cursors) }

func (l cursorList) At(i int) positions.Position {
	c := l.cursors[i]
	return positions.Position{Name: c.name, Topic: c.queue.Topic(), Queue: c.queue.id, Offset: l.offsets[i], Since: c.since}
}

const (
	// A save is a write to flash: positions that moved by less than fewMoves together
	// wait for further ones, cursorPatience times as long as others.
	fewMoves       = 1000
	cursorPatience = 5
)

// runCursors saves cursors that moved. A store with so many that a save takes
// long saves them less often: at most a tenth of the time goes into it.
func (s *Spool) runCursors(ctx context.Context) error {
	failing := false
	for {
		select {
		case <-s.cursors.wake:
		case <-ctx.Done():
			return nil
		}
		if !s.awaitMoves(ctx) {
			return nil
		}
		began := time.Now()
		if s.cursors.dirty.Load() {
			err := s.saveCursors()
			if err != nil && !failing { // once, not again and again
				s.log.Error("positions are not durable; trying on", "err", err)
			}
			failing = err != nil
			s.nudgeRetain()
		}
		if !pause(ctx, 9*time.Since(began)) {
			return nil
		}
	}
}

// awaitMoves waits until it is time to save; false when ctx ended. A store that is full
// of what was read waits for nothing.
func (s *Spool) awaitMoves(ctx context.Context) bool {
	for range cursorPatience {
		if !pause(ctx, s.o.CursorInterval) {
			return false
		}
		if s.cursors.unsaved() >= fewMoves || s.gate.err() != nil {
			break
		}
	}
	return true
}

// unsaved is by how many messages the cursors moved since they were saved.
func (set *cursorSet) unsaved() (n int64) {
	set.mu.Lock()
	defer set.mu.Unlock()
	for _, c := range set.all {
		n += c.offset.Load() - c.durable.Load()
	}
	return n
}

// loadCursors reads the cursors. Positions that the queues do not have any more are set to
// the nearest they have, and what that loses is logged.
func (s *Spool) loadCursors() error {
	file, at, backup, lost, err := positions.Open(s.fs, s.o.Dir)
	s.cursors.file = file
	switch {
	case err != nil:
		return err
	case lost != nil:
		// Reading everything again doubles messages; it loses none.
		s.log.Error("cursors are lost, readers begin again at the oldest message", "err", lost)
		if err := s.setAside(positions.Files()...); err != nil {
			return err
		}
	case errors.Is(backup, positions.ErrMovesLost):
		s.log.Error("cursors begin again where they were at the last proper stop", "err", backup)
		if err := s.setAside(positions.MovesFile); err != nil {
			return err
		}
	case backup != nil:
		s.log.Error("cursors loaded from the backup", "err", backup)
	}
	back := false
	for _, r := range at {
		if !validTopic(r.Topic) || r.Queue < 0 {
			continue
		}
		q := s.Queue(r.Topic, r.Queue)
		c := &Cursor{name: unique.Make(r.Name).Value(), queue: q, since: s.deletedAt(q.topic)}
		at := r.Offset
		if r.Since < c.since { // the power went while the topic was deleted
			at, back = q.Min(), true
		}
		if hi := q.Max(); at > hi {
			back = true
			s.log.Error("cursor beyond its queue set back", "cursor", r.Name, "topic", r.Topic, "queue", r.Queue, "from", at, "to", hi)
			at = hi
		}
		if lo := q.Min(); at < lo {
			s.counters.lost.Add(lo - at)
			s.log.Error("messages deleted before a cursor read them", "cursor", r.Name, "topic", r.Topic, "queue", r.Queue, "from", at, "to", lo)
			at = lo
		}
		c.offset.Store(at)
		c.durable.Store(at)
		s.cursors.add(c)
		if at != r.Offset {
			s.cursors.dirty.Store(true)
			nudge(s.cursors.wake)
		}
	}
	if !back {
		return nil
	}
	// At once: of messages that come now a later start would believe that they were read.
	err = s.saveCursors()
	if segment.NoSpace(err) {
		s.log.Error("no room for cursors that were set back", "err", err)
		return nil
	}
	return err
}

// setAside moves files that cannot be used to the quarantine.
func (s *Spool) setAside(names ...string) error {
	for _, n := range names {
		if err := s.setAsideAs(n, filepath.Base(n)); err != nil {
			return err
		}
	}
	return nil
}

// setAsideAs moves a file or directory, when there is one, to the quarantine under
// a name of its own.
func (s *Spool) setAsideAs(from, name string) error {
	if there, err := s.exists(from); err != nil || !there {
		return err
	}
	dir := s.path("quarantine")
	if err := s.fs.MkdirAll(dir); err != nil {
		return err
	}
	to := fmt.Sprintf("quarantine/%s-%d", name, s.o.Now().UnixMilli())
	for n := 1; ; n++ { // twice in a millisecond
		there, err := s.exists(to)
		if err != nil {
			return err
		}
		if !there {
			break
		}
		to = fmt.Sprintf("quarantine/%s-%d-%d", name, s.o.Now().UnixMilli(), n)
	}
	if err := s.fs.Rename(s.path(from), s.path(to)); err != nil {
		return err
	}
	s.counters.quarantined.Add(1)
	return errors.Join(s.fs.SyncDir(filepath.Dir(s.path(from))), s.fs.SyncDir(dir))
}
