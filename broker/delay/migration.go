package delay

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"sync/atomic"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// migrationStep is how many bytes of the log are migrated between two saves. Tests lower it.
var migrationStep int64 = 16 << 20

var errMigrating = errors.New("delayed messages of an earlier version are being copied to the timer")

// A migration gives local copies to the delayed messages that a sidecar of the first release stored
// in their topics. It runs once per store, in the background. What a power cut leaves after each step:
//
//	nothing saved        no record was hidden or copied; the next start begins again
//	state saved          the same records are hidden after every start, and retention keeps them
//	copies flushed       the step is repeated from the marks of the copies on
//	Copied saved         the next start continues there
type migration struct {
	o        *Options
	file     *statefile.File[migrationState]
	releaser releaser
	initial  migrationState
	saved    atomic.Pointer[migrationState] // nil until the state is durable
}

type migrationState struct {
	Time   int64 `json:"time"`   // of the upgrade, ms since 1970; records due by then stay visible
	End    int64 `json:"end"`    // log offset below which records are from the earlier version
	Copied int64 `json:"copied"` // log offset below which they have their copies
}

func openMigration(o *Options) (*migration, error) {
	path := filepath.Join(o.Dir, "config", "delayMigration.json")
	g := &migration{o: o, releaser: newReleaser(o), file: statefile.New(o.FS, path, o.Logger, func(*migrationState) error { return nil })}
	state, _, err := g.file.LoadOrSetAside(o.Now())
	if err != nil {
		return nil, err
	}
	if g.saved.Store(state); state == nil {
		end := o.Spool.End()
		g.initial = migrationState{Time: o.Now().UnixMilli(), End: end}
		_ = g.save(g.initial) // a start must work on a full disk; run retries and logs
	}
	return g, nil
}

func (g *migration) save(state migrationState) error {
	err := g.file.Save(&state, func() *migrationState { return &state })
	if err == nil {
		g.saved.Store(&state)
	}
	return err
}

// hides reports whether the migration has copied a record, or will.
func (g *migration) hides(v *message.View, a *ask) bool {
	if g == nil {
		return false
	}
	state := g.saved.Load()
	if state == nil || v.PhysicalOffset() >= state.End || a.forwarded() || duetime.LevelIsOver(v.Properties(), v.Topic()) {
		return false
	}
	due, delayed, _ := a.due(v.StoreTimestamp(), g.o.Levels)
	roomForCopy := len(v.Properties())+len(v.Topic()) < message.MaxPropertiesLen-2*roomForWait
	return delayed && due > max(state.Time, v.StoreTimestamp()) && roomForCopy
}

// Migrating reports whether some hidden records of an earlier version may still lack their copies.
func (s *Scheduler) Migrating() bool {
	return s.migration != nil && s.migration.hold(math.MaxInt64) != nil
}

// hold is a spool.Holder that keeps the log files with hidden records that have no copy yet.
func (g *migration) hold(before int64) error {
	if state := g.saved.Load(); state != nil && state.Copied < min(before, state.End) {
		return errMigrating
	}
	return nil
}

// run migrates until it is done or ctx ends.
func (g *migration) run(ctx context.Context) {
	trouble := backoff{o: g.o}
	next := map[*spool.Queue]int64{}
	for g.o.Spool.AwaitDispatch(ctx) == nil && ctx.Err() == nil {
		var err error
		if state := g.saved.Load(); state == nil {
			err = g.save(g.initial)
		} else if state.Copied < state.End {
			err = g.step(ctx, *state, next)
		} else {
			return
		}
		if d := trouble.after(err, "cannot copy delayed messages of an earlier version to the timer; retrying"); d > 0 {
			wake.Sleep(ctx, d)
		}
	}
}

// step migrates the next part of the log. It reads queues, since cursors retain records whose log
// files are gone. next has the queue offsets to continue from.
func (g *migration) step(ctx context.Context, state migrationState, next map[*spool.Queue]int64) error {
	begin, _, _ := g.o.Spool.Extent()
	to := min(max(state.Copied, begin)+migrationStep, state.End)
	for q := range g.o.Spool.Queues() {
		// A migration that begins again after the loss of its file may hide other records, so it has other cursors.
		cursor := landing.Name("delay-migration", q.Topic(), fmt.Sprint(q.ID(), state.Time, state.End))
		next[q] = max(next[q], markedEnd(g.o, q, cursor))
		for more := !message.IsSystemTopic(q.Topic()); more; {
			at := max(next[q], q.Min())
			copies, after, err := g.read(q, at, state.Copied, to)
			if err != nil {
				return err
			}
			stored, err := g.releaser.all(ctx, copies, inQueueOrder(cursor), true)
			if err != nil {
				return err
			}
			if stored {
				next[q], more = after, after > at
			}
		}
	}
	state.Copied = to
	return g.save(state)
}

// read returns the copies for one batch of q's records at the log offsets [from, to), starting at
// queue offset at, and the queue offset after that batch.
func (g *migration) read(q *spool.Queue, at, from, to int64) (copies []message.Message, after int64, err error) {
	var records spool.Records
	defer records.Release()
	r := g.o.Spool.Read(q, at, spool.Limit{Messages: min(g.releaser.most, 256), Bytes: batchBytes}, nil, &records)
	after = r.Next
	records.Each(func(record []byte) bool {
		var v message.View
		if v, err = message.ViewOf(record); err != nil {
			return false
		}
		if v.PhysicalOffset() >= to {
			after = v.QueueOffset()
			return false
		}
		if a, ok := askOf(&v); ok && v.PhysicalOffset() >= from && g.hides(&v, &a) {
			var local *message.Message
			if local, err = g.copyOf(record, &a); err == nil {
				copies = append(copies, *local)
			}
		}
		return err == nil
	})
	return copies, after, errors.Join(err, r.Err, records.Err())
}

func (g *migration) copyOf(record []byte, a *ask) (*message.Message, error) {
	var m message.Message
	if err := message.Decode(append([]byte(nil), record...), &m); err != nil {
		return nil, err
	}
	due, _, err := a.due(m.StoreTimestamp, g.o.Levels)
	if err != nil {
		return nil, err
	}
	m.Properties = withDueTime(m.Properties, due)
	return localCopy(m, due, a.recall)
}
