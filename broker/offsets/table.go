// Package offsets is the table of how far each consumer group has read.
//
// An offset that an operator sets stays pending until a member of the group reads from it. Until then, members
// that pull from elsewhere are redirected, their commits are ignored, and long polls are woken.
package offsets

import (
	"errors"
	"fmt"
	"hash/maphash"
	"io/fs"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	shards = 32
	// versionStep is how many commits move the version by one (RocketMQ
	// storage formats, "broker offset version").
	versionStep = 500
)

// Options configure a Table. Zero values take the defaults.
type Options struct {
	SaveInterval time.Duration // 5 s; what a crash of the process may take back
	// Light says that groups with a light queue's name read those: they are in a table of
	// their own in the file.
	Light bool
	// Other (may be "") is the file that has the table instead when the broker was last
	// run with or without light queues: the newer one counts.
	Other string
	// Exists (may be nil) tells whether there is a topic. One that was deleted gets no offsets
	// by requests that were under way, which would pass the first messages of its successor.
	// It is called under a lock.
	Exists func(topic string) bool
	// First (may be nil) makes durable what must be so before the offsets that are
	// about to be saved. An error keeps them from being saved.
	First func() error
	// Replicated is set for a master's table, which keeps its slaves' commits from undoing resets
	// and deletions. Term is the master's.
	Replicated bool
	Term       int64
	Logger     *slog.Logger
	Now        func() time.Time // wall clock for data versions; time.Now
}

// A Table holds the committed offsets and keeps them in consumerOffset.json.
// Nothing but commits and removals moves an offset. All methods are safe for
// concurrent use.
type Table struct {
	o      Options
	seed   maphash.Seed
	shards [shards]shard

	fences fences

	overlay *Copy // set in a slave's table, whose commits go through it

	failing atomic.Bool // the last save has failed
	lost    atomic.Bool // the table was there, and nothing of it could be read

	commits atomic.Int64 // of all time, for the version
	resets  atomic.Int64 // queues with an offset that waits for its group
	version versionCell

	saver *state.Saver // locked before any shard
	file  *statefile.File[offsetsFile]
}

// key names what a group has read of a topic.
type key struct{ topic, group string }

type shard struct {
	mu      sync.RWMutex
	offsets map[key]*progress
	changed []*progress // since the last save, in the order of their first change
}

// progress is how far a group has read the queues of a topic.
type progress struct {
	key
	queues map[int32]int64 // queue id → next offset to read; none when removed
	// resets has the queues whose offset was set for the group, until it reads from there.
	// It is nil as long as there never was one.
	resets   map[int32]bool
	origins  map[int32]queueOrigin // nil while all are zero
	changed  bool                  // it is in its shard's list
	advanced bool                  // Advance has moved an offset on
	// These are nil unless there is a change that no save has copied, or that the last copy has not made durable.
	beforeChange, beforeSave savedOffsets
}

// touch notes that p must be saved.
func (s *shard) touch(p *progress) {
	if !p.changed {
		p.changed = true
		s.changed = append(s.changed, p)
	}
}

type versionCell struct {
	mu sync.Mutex
	v  protocol.DataVersion
}

func (k key) String() string { return k.topic + "@" + k.group }

func newTable(o Options) *Table {
	if o.SaveInterval <= 0 {
		o.SaveInterval = 5 * time.Second
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	t := &Table{o: o, seed: maphash.MakeSeed()}
	t.fences.load(nil)
	t.saver = state.NewSaver(state.SaverOptions{
		Save: t.write, Interval: o.SaveInterval,
		Logger: o.Logger, Subject: "consumer offsets", Effect: "retrying",
	})
	for i := range t.shards {
		t.shards[i].offsets = map[key]*progress{}
	}
	return t
}

// Open loads the table at path, or begins a new one. It fails rather than forget
// how far groups have read.
func Open(fsys segment.FS, path string, o Options) (*Table, error) {
	t := newTable(o)
	o = t.o
	t.file = statefile.New(fsys, path, o.Logger, (*offsetsFile).check)
	loaded, lost, err := t.file.LoadOrSetAside(o.Now())
	if err != nil {
		return nil, fmt.Errorf("offsets: %w", err)
	}
	other, err := loadOther(fsys, &o)
	if err != nil {
		return nil, err
	}
	moved := other != nil && (loaded == nil || loaded.DataVersion.Compare(other.DataVersion) < 0)
	if moved {
		loaded, lost = other, false
		loaded.DataVersion = loaded.DataVersion.Next(o.Now().UnixMilli())
	}
	t.lost.Store(lost || !moved && t.file.Lost())
	if loaded != nil {
		t.fill(loaded, path, moved)
	}
	return t, nil
}

// fill puts a loaded file into a new table. moved says that all of it must be saved again.
func (t *Table) fill(loaded *offsetsFile, path string, moved bool) {
	t.version.v = loaded.DataVersion
	t.fences.load(loaded.Fences)
	for name, queues := range loaded.all() {
		if len(queues) == 0 {
			continue
		}
		topic, group, ok := strings.Cut(name, "@")
		if !ok {
			t.o.Logger.Warn("ignoring an invalid entry in the table of offsets", "path", path, "entry", name)
			continue
		}
		k := key{strings.Clone(topic), strings.Clone(group)}
		p := &progress{key: k, queues: queues}
		for _, queue := range loaded.PendingResets[name] {
			if _, known := queues[queue]; known {
				t.wait(p, queue)
				p.numberReset(queue)
			}
		}
		t.shard(topic).offsets[k] = p
		if moved {
			t.shard(topic).touch(p)
		}
	}
}

// loadOther reads the file that may have the newer table; nil when there is none.
func loadOther(fsys segment.FS, o *Options) (*offsetsFile, error) {
	if o.Other == "" {
		return nil, nil
	}
	other, err := statefile.New(fsys, o.Other, o.Logger, (*offsetsFile).check).Load()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case errors.Is(err, segment.ErrStateLost):
		o.Logger.Warn("cannot read the other table of offsets", "path", o.Other, "err", err)
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("offsets: %w", err)
	}
	return other, nil
}

// shard has all that groups have read of topic.
func (t *Table) shard(topic string) *shard { return &t.shards[t.place(topic)] }

func (t *Table) place(topic string) uint64 { return maphash.String(t.seed, topic) % shards }

// Snapshot returns a copy of the table in the form of its file, keys
// "topic@group", and its version.
func (t *Table) Snapshot() (map[string]map[int32]int64, protocol.DataVersion) {
	version := t.Version()
	table := map[string]map[int32]int64{}
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		for k, p := range s.offsets {
			table[k.String()] = maps.Clone(p.queues)
		}
		s.mu.RUnlock()
	}
	return table, version
}

// Version returns the table's version. It moves every 500 commits, as Apache's.
func (t *Table) Version() protocol.DataVersion {
	t.version.mu.Lock()
	defer t.version.mu.Unlock()
	return t.version.v
}

// Commit stores the offset that group will read next in a queue of topic. It may
// be lower than the one before; a negative offset or queue is refused with a
// *protocol.Error. Nothing changes where a reset waits: the group does not know of it.
// The caller has checked that the topic and the group exist: that bounds the table. When the
// topic has been deleted since, a *protocol.Error says so.
//
// It ignores an offset that by shows to be late: one from before a reset, or a lower one from the queue's former owner.
func (t *Table) Commit(by Committer, topic, group string, queue int32, offset int64) error {
	if t.overlay != nil {
		return t.overlay.commit(queueKey{topic, group, queue}, offset)
	}
	return t.move(by, topic, group, queue, offset, false)
}

// MaxOffset bounds a committed offset, so that sums of offsets cannot overflow. A slave accepts
// offsets after its queue's end.
const MaxOffset = 1 << 48

func (t *Table) move(by Committer, topic, group string, queue int32, offset int64, reset bool) error {
	if queue < 0 || offset < 0 {
		return protocol.Errorf(protocol.InvalidParameter, "commit offset %d of queue %d of %s for %s: negative", offset, queue, topic, group)
	}
	if offset > MaxOffset {
		return protocol.Errorf(protocol.InvalidParameter, "commit offset %d of queue %d of %s for %s: no queue is that long", offset, queue, topic, group)
	}
	s := t.shard(topic)
	s.mu.Lock()
	p := t.progressLocked(s, key{topic, group})
	if p == nil {
		s.mu.Unlock()
		return protocol.Errorf(protocol.TopicNotExist, "topic[%s] not exist, it was deleted", topic)
	}
	if reset && !p.resets[queue] {
		t.wait(p, queue)
		s.touch(p)
	}
	if reset {
		p.numberReset(queue)
	}
	if reset || !p.late(by, queue, offset) {
		t.setLocked(s, p, queue, offset, reset)
		p.setMember(queue, by.Member)
	}
	s.mu.Unlock()
	t.countCommit()
	return nil
}

// Advance is Commit for one who has read from an offset on, -1 for none: it does
// nothing, and answers false, when the group's offset is another one by now, or the topic was
// deleted. Who reads from an offset that was reset knows of it.
func (t *Table) Advance(topic, group string, queue int32, from, to int64) bool {
	k := key{topic, group}
	s := t.shard(topic)
	s.mu.Lock()
	now := int64(-1)
	if p := s.offsets[k]; p != nil {
		if offset, known := p.queues[queue]; known {
			now = offset
		}
	}
	moved := false
	if now == from {
		if p := t.progressLocked(s, k); p != nil {
			t.reach(s, p, queue)
			t.setLocked(s, p, queue, to, false)
			p.advanced, moved = p.advanced || from >= 0, true
		}
	}
	s.mu.Unlock()
	if moved {
		t.countCommit()
	}
	return moved
}

// progressLocked returns what a group has read of a topic, made if need be; nil when the
// topic was deleted.
func (t *Table) progressLocked(s *shard, k key) *progress {
	p := s.offsets[k]
	if p == nil {
		if t.o.Exists != nil && !t.o.Exists(k.topic) {
			return nil
		}
		// The names may alias longer texts that would stay in memory.
		p = &progress{key: key{strings.Clone(k.topic), strings.Clone(k.group)}, queues: make(map[int32]int64, 4)}
		s.offsets[p.key] = p
	}
	return p
}

func (t *Table) setLocked(s *shard, p *progress, queue int32, offset int64, reset bool) {
	old, known := p.queues[queue]
	if reset || offset < old {
		t.addFence(queueKey{p.topic, p.group, queue}.scope(), old)
	}
	if !known || old != offset {
		p.queues[queue] = offset
		p.beforeChange.note(queue, old)
		s.touch(p)
	}
}

func (t *Table) countCommit() {
	if t.commits.Add(1)%versionStep == 0 {
		t.nextVersion()
	}
}

func (t *Table) nextVersion() {
	t.version.mu.Lock()
	defer t.version.mu.Unlock()
	t.version.v = t.version.v.Next(t.o.Now().UnixMilli())
}

// Query returns the offset that group will read next in a queue of topic; ok is
// false when it never committed one.
func (t *Table) Query(topic, group string, queue int32) (offset int64, ok bool) {
	k := key{topic, group}
	s := t.shard(topic)
	s.mu.RLock()
	defer s.mu.RUnlock()
	if p := s.offsets[k]; p != nil {
		offset, ok = p.queues[queue]
	}
	return offset, ok
}

// Has reports whether group has an offset in any queue of topic.
func (t *Table) Has(topic, group string) bool {
	s := t.shard(topic)
	s.mu.RLock()
	defer s.mu.RUnlock()
	p := s.offsets[key{topic, group}]
	return p != nil && len(p.queues) > 0
}

// Queues returns a copy of all that group has committed for topic, by queue.
func (t *Table) Queues(topic, group string) map[int32]int64 {
	k := key{topic, group}
	s := t.shard(topic)
	s.mu.RLock()
	defer s.mu.RUnlock()
	if p := s.offsets[k]; p != nil {
		return maps.Clone(p.queues)
	}
	return nil
}

// ForEach calls f with every committed offset until f returns false. It works on
// copies, a part of the table at a time: f may call the table.
func (t *Table) ForEach(f func(topic, group string, queue int32, offset int64) bool) {
	type entry struct {
		key
		queues map[int32]int64
	}
	for i := range t.shards {
		s := &t.shards[i]
		var entries []entry
		s.mu.RLock()
		for k, p := range s.offsets {
			entries = append(entries, entry{k, maps.Clone(p.queues)})
		}
		s.mu.RUnlock()
		for _, e := range entries {
			for queue, offset := range e.queues {
				if !f(e.topic, e.group, queue, offset) {
					return
				}
			}
		}
	}
}

// Groups returns the groups that committed offsets of topic, in no order.
func (t *Table) Groups(topic string) []string {
	var groups []string
	t.shard(topic).each(func(k key) {
		if k.topic == topic {
			groups = append(groups, k.group)
		}
	})
	return groups
}

// Topics returns the topics of which group committed offsets, in no order.
func (t *Table) Topics(group string) []string {
	var topics []string
	for i := range t.shards {
		t.shards[i].each(func(k key) {
			if k.group == group {
				topics = append(topics, k.topic)
			}
		})
	}
	return topics
}

// TopicsByGroup returns for every group the topics of which it committed offsets.
func (t *Table) TopicsByGroup() map[string][]string {
	all := map[string][]string{}
	for i := range t.shards {
		t.shards[i].each(func(k key) { all[k.group] = append(all[k.group], k.topic) })
	}
	return all
}

func (s *shard) each(f func(key)) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for k := range s.offsets {
		f(k)
	}
}

// RemoveTopic forgets what every group has read of topic, and returns when that
// is saved: a topic made again under the name must not begin in the middle.
func (t *Table) RemoveTopic(topic string) error {
	at := t.place(topic)
	return t.remove(topicScope(topic), t.shards[at:at+1], func(k key) bool { return k.topic == topic })
}

// RemoveGroup forgets all that group has read, and returns when that is saved.
func (t *Table) RemoveGroup(group string) error {
	return t.remove(groupScope(group), t.shards[:], func(k key) bool { return k.group == group })
}

func (t *Table) remove(scope string, from []shard, match func(key) bool) error {
	t.saver.Lock() // so that no save has the fence without the removal
	t.addFence(scope, 0)
	removed, unsaved := false, false
	for i := range from {
		s := &from[i]
		s.mu.Lock()
		for k, p := range s.offsets {
			if match(k) {
				delete(s.offsets, k)
				t.resets.Add(-int64(len(p.resets)))
				p.queues, p.resets, p.origins = nil, nil, nil
				s.touch(p)
				removed = true
			}
		}
		unsaved = unsaved || len(s.changed) > 0
		s.mu.Unlock()
	}
	t.saver.Unlock()
	if removed {
		t.nextVersion()
	}
	// Also when nothing is there: an earlier removal may not have been saved.
	if err := t.Save(); unsaved || !segment.NoSpace(err) {
		return err
	}
	return nil // the fence alone must not keep a deletion from freeing space
}

// Lost tells whether Open found that the committed offsets are lost. A group that
// has none may then have read everything or nothing.
func (t *Table) Lost() bool { return t.lost.Load() }
