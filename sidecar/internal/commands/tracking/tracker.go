// Package tracking finds out what becomes of the commands that an edge has fetched, and keeps that as ranges of the
// core's offsets.
//
// A command is consumed when every consumer's position has passed it, and one of them was given it. A position alone
// proves nothing, because it also passes what was deleted, filtered out or skipped.
//
// The file is replaced as a whole, and a final state is saved before it is reported. A power cut can lose that a command
// was handed out. That command becomes unknown instead of expired or missed. It also does once a group that takes every
// command has passed it. Otherwise it stays stored until it is read again, and keeps all later ones in the spool.
package tracking

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/sidecar/internal/commands/expiry"
	"github.com/sluicemq/sluice/spool"
)

// Path is that of the file within a store. Slaves of earlier releases accept an unknown file only in this directory.
const Path = "lanes/commands.json"

// While a command is open, the consumers' positions are read at intervals that grow with the time since the last event.
const minPause, maxPause = 20 * time.Millisecond, time.Minute

// Options configure a Tracker. All are required.
type Options struct {
	File   *state.File
	Spool  *spool.Spool
	Expiry *expiry.Judge
	Queues func(topic string) int32
	Groups func(q *spool.Queue) map[string]outcome.Position
	Logger *slog.Logger
	// Crashed says that the file may lack the last events, as it also does after a fail-over.
	Crashed bool
}

// content is the text of the file.
type content struct {
	Sources map[uint32]*Source `json:"sources"`
	// Doubtful is the log's end after the last crash. A consumer may have got an earlier command unnoticed.
	Doubtful int64 `json:"doubtful,omitempty"`
}

// A Tracker follows the commands of one sidecar. It is safe for concurrent use, and a nil Tracker follows none.
// Lock order: settling, the saver, the locks of consumers, mu.
type Tracker struct {
	o        Options
	saver    *state.Saver
	events   wake.Signal
	topics   atomic.Pointer[map[string]bool] // of the sources
	urgent   atomic.Bool                     // the next Flush must save
	retries  atomic.Int64                    // counts the retries that were served
	settling longlock.Mutex

	mu      sync.Mutex
	content content
	queued  map[Stamp]int      // copies in MQTT sessions
	sent    map[Stamp]bool     // of those, the ones that have gone to a subscriber
	feeds   map[string][]int64 // positions of MQTT feeds, by topic
}

// Open loads the file, which exists only once a command has arrived.
func Open(o Options) (*Tracker, error) {
	loaded, err := state.LoadValue[content](o.File)
	if err != nil {
		return nil, fmt.Errorf("open the states of commands: %w", err)
	}
	t := &Tracker{o: o, events: wake.NewSignal(), queued: map[Stamp]int{}, sent: map[Stamp]bool{}, feeds: map[string][]int64{}}
	t.saver = state.NewSaver(state.SaverOptions{
		Save: t.write, Delay: time.Second, Retry: maxPause, Logger: o.Logger, Subject: "the states of commands", Effect: "a restart would report older ones",
	})
	t.content = content{Sources: map[uint32]*Source{}, Doubtful: loaded.Doubtful}
	for id, s := range loaded.Sources {
		if s != nil {
			t.addLocked(id, s)
		}
	}
	if o.Crashed {
		t.content.Doubtful = o.Spool.End()
		for _, s := range t.content.Sources {
			s.Crashed = s.Next
			t.saver.Changed()
		}
	}
	return t, nil
}

func (t *Tracker) write() error {
	t.mu.Lock()
	t.saver.Include()
	snapshot := content{Sources: map[uint32]*Source{}, Doubtful: t.content.Doubtful}
	for id, s := range t.content.Sources {
		saved := s.savedSource
		saved.Readers, saved.Unfiltered = maps.Clone(s.Readers), maps.Clone(s.Unfiltered)
		snapshot.Sources[id] = &Source{savedSource: saved}
	}
	t.mu.Unlock()
	return t.o.File.Save(state.JSON(snapshot))
}

// Run settles commands and saves their states until ctx ends. It has no timer while no command is open.
func (t *Tracker) Run(ctx context.Context) {
	var saving sync.WaitGroup
	defer saving.Wait()
	saving.Go(func() { _ = t.saver.Run(ctx) }) // it logs a failure
	for lastEvent := time.Now(); ctx.Err() == nil; {
		pause := wake.Forever
		if t.settleAll() {
			pause = min(minPause+time.Since(lastEvent)/8, maxPause)
		}
		if wake.SleepOr(ctx, pause, t.events) {
			lastEvent = time.Now()
			wake.Sleep(ctx, minPause)
		}
	}
}

// State returns that of a stored command. It is outcome.Unknown for one that the tracker does not follow, or no longer does.
func (t *Tracker) State(stamp Stamp) outcome.State {
	if stamp == "" {
		return outcome.Unknown
	}
	at, ok := stamp.parse()
	t.mu.Lock()
	defer t.mu.Unlock()
	switch s := t.content.Sources[at.source]; {
	case !ok || s == nil || !s.followsLocked(at):
		return outcome.Unknown
	case s.isOpenLocked(at):
		return outcome.Stored
	default:
		return s.Ranges.At(at.to - 1)
	}
}

// Feeds returns the last offsets that Fed has recorded for a topic, and whether it has a feed.
func (t *Tracker) Feeds(topic string) (offsets []int64, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	offsets, ok = t.feeds[topic]
	return offsets, ok
}

// Close saves what consumers have done since Run has ended.
func (t *Tracker) Close() { _ = t.saver.Flush() } // the saver logs a failure
