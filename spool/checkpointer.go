package spool

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/internal/keyindex"
	"github.com/sluicemq/sluice/spool/internal/storedir"
)

// A restart dispatches again what the last checkpoint does not cover, and each checkpoint costs some
// writes to flash. So the interval depends on how much the log has grown.
const (
	checkpointInterval     = 5 * time.Second
	immediateCheckpointAt  = 128 << 20
	slowCheckpointBelow    = 4 << 20
	slowCheckpointInterval = time.Minute
)

// A checkpointer makes the queues, the log and the index durable, in that order, and then says so in the checkpoint file.
type checkpointer struct {
	dir    *storedir.Dir
	file   *checkpoint.File
	log    *commitlog.Log
	queues *consumequeue.Store
	index  *keyindex.Index
	// overdue is set if Open has left the checkpoint after a recovery to run.
	overdue bool

	mu      sync.Mutex // one save at a time
	offset  atomic.Int64
	rebuild bool // checkpoints ask the next Open to rebuild the queues; guarded by mu
}

// requestRebuild makes all further checkpoints ask for a rebuild of the queues.
func (c *checkpointer) requestRebuild() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rebuild = true
}

// Offset returns the dispatched offset of the last checkpoint.
func (c *checkpointer) Offset() int64 { return c.offset.Load() }

// CatchUp flushes the log, dispatches its committed records and saves a checkpoint.
func (c *checkpointer) CatchUp() error {
	if err := c.log.Flusher.FlushNow(c.log.End()); err != nil {
		return err
	}
	if err := c.queues.DispatchAll(); err != nil {
		return err
	}
	return c.save()
}

func (c *checkpointer) save() error {
	c.dir.SaveLosses()
	c.mu.Lock()
	defer c.mu.Unlock()
	var dispatched int64
	err := c.queues.Checkpoint(c.file.NextSequence(), func(slot checkpoint.Slot, flushTo int64) error {
		// Under FlushAsync the queues run ahead of the flushed log.
		if err := c.log.Flusher.FlushNow(flushTo); err != nil {
			return err
		}
		if dispatched = slot.Dispatched; c.rebuild {
			slot.MaxSum = checkpoint.Rebuild
		}
		return c.file.Save(slot, c.log.Flushed(), c.index.Sync())
	})
	if err != nil {
		return fmt.Errorf("save checkpoint: %w", err)
	}
	c.offset.Store(dispatched)
	return nil
}

// trimDerived frees the queue and index space of deleted messages. Both changes need a checkpoint.
func (c *checkpointer) trimDerived() {
	if trimmed := c.index.Trim(); c.queues.PackIfWasteful() || trimmed {
		_ = c.save() // run tries again and reports a failure
	}
}

// run saves checkpoints while the log grows, until ctx ends.
func (c *checkpointer) run(ctx context.Context) {
	ticker := c.dir.Activity.NewTicker(time.Second) // as often as retention wakes
	defer ticker.Stop()
	for last := time.Now(); ; {
		tick := ticker.Next()
		if c.log.End()-c.Offset() >= slowCheckpointBelow {
			tick = wake.Tick(checkpointInterval / 10)
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
		if !c.overdue && !checkpointDue(c.queues.Dispatched()-c.Offset(), time.Since(last)) {
			continue
		}
		if err := c.save(); err != nil {
			c.dir.Logger.Error("cannot save a checkpoint; no message is lost, but the next start takes longer", "err", err)
		}
		last, c.overdue = time.Now(), false
	}
}

// checkpointDue reports whether a checkpoint is due, given the bytes dispatched and the time since the last one.
func checkpointDue(behind int64, age time.Duration) bool {
	switch {
	case behind >= immediateCheckpointAt:
		return true
	case behind >= slowCheckpointBelow:
		return age >= checkpointInterval
	}
	return behind > 0 && age >= slowCheckpointInterval
}
