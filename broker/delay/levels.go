package delay

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/commit"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// levels are all delay levels, and the file that remembers how far each is.
type levels struct {
	o   *Options
	all []*level

	mu      sync.Mutex
	file    *statefile.File[levelsFile]
	version atomic.Pointer[protocol.DataVersion] // read without mu, because a save may wait for slaves
	saved   map[int32]int64                      // by level
}

// levelsFile is the text of delayOffset.json: for each level the queue offset of the first
// message that waits.
type levelsFile struct {
	DataVersion protocol.DataVersion `json:"dataVersion"`
	OffsetTable map[int32]int64      `json:"offsetTable"`
}

func (f *levelsFile) check() error {
	if f.OffsetTable == nil {
		return errors.New("has no offsetTable")
	}
	return nil
}

// openLevels reads how far the levels are. One that neither the file nor a mark knows begins with
// the first message that there is, as in Apache's broker.
func openLevels(o *Options, path string) (*levels, error) {
	t := &levels{o: o, file: statefile.New(o.FS, path, o.Logger, (*levelsFile).check), saved: map[int32]int64{}}
	loaded, _, err := t.file.LoadOrSetAside(o.Now())
	if err != nil {
		return nil, err
	}
	t.version.Store(&protocol.DataVersion{})
	if loaded != nil {
		t.version.Store(new(loaded.DataVersion))
		t.saved = loaded.OffsetTable
	}
	for n := range message.MaxDelayLevels {
		if n >= o.Levels.Max() && o.Spool.LookupQueue([]byte(message.TopicSchedule), int32(n)) == nil {
			continue // there may be messages of levels that are not had any more
		}
		l := &level{o: o, releaser: newReleaser(o), number: n + 1, wait: o.Levels.Of(n + 1),
			queue: o.Spool.Queue(message.TopicSchedule, int32(n)), room: room{wake: wake.NewSignal()}}
		at, known := t.saved[int32(n+1)]
		begin := min(max(at, l.queue.Min()), l.queue.Max())
		if known && begin != at {
			o.Logger.Error("the position of a delay level is outside its queue; correcting it", "level", n+1, "from", at, "to", begin)
		}
		cursor := landing.Name("delay-level", strconv.Itoa(l.number))
		l.marksOf = inQueueOrder(cursor)
		l.at.Store(max(begin, markedEnd(o, l.queue, cursor)))
		t.all = append(t.all, l)
	}
	return t, nil
}

// offsets is how far each level is that has, or had, messages.
func (t *levels) offsets() map[int32]int64 {
	table := map[int32]int64{}
	for _, l := range t.all {
		if l.queue.Max() > 0 {
			table[int32(l.number)] = l.at.Load()
		}
	}
	return table
}

// save makes durable what has changed: after what was delivered, which nobody may have waited
// for.
func (t *levels) save() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	changed := false
	now := t.offsets()
	for level, at := range now {
		if before, ok := t.saved[level]; !ok || before != at {
			changed = true
		}
	}
	if !changed {
		return nil
	}
	if err := commit.Barrier(context.Background(), t.o.Spool); err != nil {
		return fmt.Errorf("delay levels: %w", err)
	}
	state := &levelsFile{DataVersion: t.version.Load().Next(t.o.Now().UnixMilli()), OffsetTable: now}
	if err := t.file.Save(state, func() *levelsFile { return state }); err != nil {
		return fmt.Errorf("delay levels: %w", err)
	}
	t.version.Store(&state.DataVersion)
	t.saved = now
	return nil
}

// LevelOffsets answers how far the levels are, in the form of delayOffset.json.
func (s *Scheduler) LevelOffsets() ([]byte, error) {
	t := s.levels
	return protocol.Marshal(&levelsFile{DataVersion: *t.version.Load(), OffsetTable: t.offsets()})
}

// A LevelProgress is how far a level is in its queue.
type LevelProgress struct {
	Level   int
	At, Max int64 // queue offsets: of the first message that waits, and of the queue's end
}

// Levels are those that have, or had, messages.
func (s *Scheduler) Levels() (all []LevelProgress) {
	for _, l := range s.levels.all {
		if end := l.queue.Max(); end > 0 {
			all = append(all, LevelProgress{l.number, l.at.Load(), end})
		}
	}
	return all
}
