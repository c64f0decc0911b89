package replica

import (
	"cmp"
	"context"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

const (
	// fullAfter is how long a master's disk must stay full to count as failing. A deletion takes less.
	fullAfter = 2 * time.Second
	// spaceRetryPause is the time between two attempts to open a store on a full disk.
	spaceRetryPause = time.Second
)

// diskFull reports whether the disk lacks space, on a master at every call for fullAfter. So the slaves of a group
// that fills up are known to be full before its master is. The count continues when the store is reopened.
func (r *Replica) diskFull(s *store, role Role) bool {
	if !s.spool.DiskFull() {
		r.fullSince.Store(nil)
		return s.outOfSpace.Load()
	}
	now := time.Now()
	r.fullSince.CompareAndSwap(nil, &now)
	return s.outOfSpace.Load() || role != Master || now.Sub(*cmp.Or(r.fullSince.Load(), &now)) >= fullAfter
}

// awaitSpace pauses after a full disk has kept the replica from taking up its role. The process goes on,
// because nobody may be there to restart it, and it may also be a controller.
func (r *Replica) awaitSpace(ctx context.Context, cause error) {
	r.closeStore()
	if !r.store.Load().outOfSpace.Swap(true) {
		r.log.Error("cannot open the store: the disk is full; retrying", "err", cause)
	}
	r.markStarted()
	r.reportChange()
	wake.Sleep(ctx, spaceRetryPause)
}
