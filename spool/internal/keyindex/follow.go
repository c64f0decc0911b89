package keyindex

import (
	"context"
	"errors"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	// batchDelay is the least pause between two batches, so that the index wakes seldom.
	batchDelay = 20 * time.Millisecond
	// idleDelay without a new record makes the index free its memory.
	idleDelay    = 10 * time.Second
	retryBackoff = 5 * time.Second
	// stepBytes is how much of the log one step reads.
	stepBytes = 4 << 20
)

// Run recovers the files and follows the dispatcher until ctx ends. It retries after errors.
func (x *Index) Run(ctx context.Context) {
	if x.files == nil {
		return
	}
	failing := false
	fail := func(err error) {
		x.errors.Add(1)
		if !failing {
			x.logger.Error("cannot update the index; retrying", "offset", x.indexed.Load(), "err", err)
		}
		failing = true
		wake.Sleep(ctx, retryBackoff)
	}
	for err := x.Recover(); err != nil; err = x.Recover() {
		if fail(err); ctx.Err() != nil {
			return
		}
	}
	close(x.ready)
	idle := time.NewTimer(idleDelay)
	defer idle.Stop()
	for ctx.Err() == nil {
		more, err := x.Step()
		x.advanced.Notify()
		if err == nil && !more {
			failing = false
			err = x.awaitRecords(ctx, idle)
		}
		if err != nil {
			fail(err)
		}
	}
}

// awaitRecords waits until records have accumulated or a query waits. If idle fires first, it frees memory.
func (x *Index) awaitRecords(ctx context.Context, idle *time.Timer) error {
	began := time.Now()
	select {
	case <-x.queues.Progress():
		defer idle.Reset(idleDelay)
	case <-idle.C:
		x.removeOld()
		return x.files.Rest()
	case <-ctx.Done():
		return nil
	}
	if left := batchDelay - time.Since(began); left > 0 { // a timer for a lone record would wake the process again
		wake.SleepOr(ctx, left, x.queried)
	}
	return nil
}

// Step indexes some dispatched records. more is false if there were none.
func (x *Index) Step() (more bool, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.recovered || x.closed {
		return false, nil
	}
	x.rewindLocked()
	if base := x.log.Base(); x.indexed.Load() < base {
		x.indexed.Store(base)
		x.removeOld()
	}
	from, to := x.indexed.Load(), x.queues.Dispatched()
	if from >= to {
		return false, nil
	}
	next, err := x.addSummaries(from, to)
	if next == from && err == nil {
		next, err = x.addRecords(from, to)
	}
	x.indexed.Store(next)
	return true, err
}

// addSummaries indexes records without reading the log, as far as it can, and returns where it stopped.
func (x *Index) addSummaries(from, to int64) (next int64, err error) {
	summaries := x.summaries.Read(x.log, from, to)
	for i := range summaries {
		if _, ok := summaries[i].KeyHashes(); !ok {
			summaries = summaries[:i]
			break
		}
	}
	done, err := x.files.AddAll(len(summaries), func(i int) (offset, ms int64, hashes []int32) {
		hashes, _ = summaries[i].KeyHashes()
		return summaries[i].Offset, summaries[i].StoreTime, hashes
	})
	if done == 0 {
		return from, err
	}
	return summaries[done-1].End(), err
}

// addRecords indexes records from the log and returns where it stopped. The dispatcher has reported any damage.
func (x *Index) addRecords(from, to int64) (next int64, err error) {
	var addErr error
	next, err = x.log.Reader.Scan(from, to, commitlog.Visitor{Record: func(v *message.View) bool {
		if v.PhysicalOffset() >= from+stepBytes {
			return false
		}
		addErr = x.addRecord(v)
		return addErr == nil
	}})
	if errors.Is(err, segment.ErrRetired) && from < x.log.Base() { // the next step starts at the new base
		err = nil
	}
	return next, errors.Join(err, addErr)
}

func (x *Index) addRecord(v *message.View) error {
	commitlog.ScanKeys(&x.keys, v.Topic(), v.Properties())
	if len(x.keys.Hashes) == 0 || v.SysFlag().Transaction() == message.TransactionRollback {
		return nil
	}
	return x.files.Add(v.PhysicalOffset(), v.StoreTimestamp(), x.keys.Hashes)
}

// behind estimates the bytes of records before a log offset that are not indexed yet.
func (x *Index) behind(end int64) int64 {
	return x.log.RecordBytes(x.indexed.Load(), end)
}
