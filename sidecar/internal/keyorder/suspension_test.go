package keyorder

import (
	"slices"
	"sync/atomic"
	"testing"

	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// lostSlaveFS is a replicated store whose slave disappears during a save, until returned is closed.
type lostSlaveFS struct {
	segment.FS
	lost     atomic.Bool
	returned chan struct{}
}

func (f *lostSlaveFS) SyncDir(dir string) error {
	f.lost.Store(true)
	<-f.returned
	return f.FS.SyncDir(dir)
}

func (f *lostSlaveFS) suspended() error {
	if f.lost.Load() {
		return spool.ErrSuspended
	}
	return nil
}

func TestAssignDoesNotWaitForAMissingSlave(t *testing.T) {
	f := newFixture(t)
	fsys := &lostSlaveFS{FS: f.o.FS, returned: make(chan struct{})}
	f.o.FS, f.o.Suspended = fsys, fsys.suspended
	f.reopen()
	during := f.assign("key", 20)
	close(fsys.returned)
	must(t, f.change(func(string, *row) bool { return true }, topic)) // waits for the postponed save
	f.setQueues(8)
	if after := f.assign("key", 20); !slices.Equal(after, during) {
		t.Errorf("the keys moved from the queues %v to %v", during, after)
	}
}
