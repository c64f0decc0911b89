//go:build system

package crash

import (
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/history"
)

// inLog tells whether a call is about a file of the log.
func inLog(op faultfs.Op) bool { return filepath.Base(filepath.Dir(op.Name)) == "commitlog" }

// brokerOnDisk is a broker that has acknowledged messages, on a disk of its own.
func brokerOnDisk(t *testing.T) (*disk, *harness.Server, *history.Ledger) {
	t.Helper()
	t.Parallel()
	d, l := newDisk(t), newLedger(t)
	s := newServerIn(t, d.dir, "sync", "1MiB")
	s.Start()
	load := history.StartLoad(l, s.Broker, "", nil)
	load.Await(l.More(200))
	load.End()
	history.ReadAll(t, "at first", s.Broker, l.Ends()) // a group that is new could not be saved later
	return d, s, l
}

// restartAfterCut demands what was acknowledged after a cut, and that messages
// are taken again.
func restartAfterCut(t *testing.T, d *disk, s *harness.Server, l *history.Ledger) {
	t.Helper()
	s.Child.Kill()
	d.Restore()
	s.Start()
	l.Check(t, "after the cut", history.ReadAll(t, "after the cut", s.Broker, l.Ends()))
	load := history.StartLoad(l, s.Broker, "", nil)
	load.Await(l.More(100))
	load.End()
	s.Child.Stop()
}

// One sync of the log fails: nothing is acknowledged from there on, although
// later syncs would succeed, and a restart finds all that was acknowledged.
func TestFailedSyncEndsAcknowledgements(t *testing.T) {
	d, s, l := brokerOnDisk(t)
	var failed atomic.Bool
	var appended sync.Map // files with messages: one that is only being prepared has nothing to lose
	d.FS.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Write && inLog(op) && op.Off%512 != 0 { // zeros come in whole blocks
			appended.Store(op.Name, true)
		}
		if _, ok := appended.Load(op.Name); ok && op.Kind == faultfs.Sync && failed.CompareAndSwap(false, true) {
			return &faultfs.Fault{Err: syscall.EIO}
		}
		return nil
	})
	for n := 0; n < 2; n++ {
		before, refused := l.Size(), make(chan struct{})
		load := history.StartLoad(l, s.Broker, "", refused)
		load.Await(refused)
		load.End()
		if n > 0 && l.Size() != before {
			t.Errorf("%d messages were acknowledged after a sync had failed", l.Size()-before)
		}
	}
	l.Check(t, "after the failed sync", history.ReadAll(t, "after the failed sync", s.Broker, l.Ends()))
	restartAfterCut(t, d, s, l)
}

// The log finds no room, while the disk says that it has some: sends are
// refused, reads go on, and sends are taken once there is room.
func TestNoRoomRefusesUntilThereIsSome(t *testing.T) {
	d, s, l := brokerOnDisk(t)
	for range 3 {
		d.FS.SetBudget(int64(l.Rand.IntN(1 << 20)))
		full := make(chan struct{})
		load := history.StartLoad(l, s.Broker, "", full)
		load.Await(full)
		load.End()
		l.Check(t, "without room", history.ReadAll(t, "without room", s.Broker, l.Ends()))
		load = history.StartLoad(l, s.Broker, "", make(chan struct{}))
		d.FS.Unlimit()
		load.Await(l.More(200))
		load.End()
	}
	d.FS.SetBudget(0)
	full := make(chan struct{})
	load := history.StartLoad(l, s.Broker, "", full)
	load.Await(full)
	s.Child.Kill()
	load.End()
	d.FS.SetBudget(1 << 20) // recovery may have queues to write
	s.Start()
	l.Check(t, "killed without room", history.ReadAll(t, "killed without room", s.Broker, l.Ends()))
	d.FS.Unlimit()
	restartAfterCut(t, d, s, l)
}

// Writes to the log end in the middle: the messages in them are refused, and
// later ones are as good as any.
func TestTornWritesAreRefused(t *testing.T) {
	d, s, l := brokerOnDisk(t)
	rng := history.SplitRand(l.Rand) // the disk calls its hook under a lock
	var writes, torn atomic.Int32
	d.FS.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Write && inLog(op) && op.Len > 16 && writes.Add(1)%20 == 1 {
			torn.Add(1)
			return &faultfs.Fault{Err: syscall.EIO, Written: rng.IntN(op.Len)}
		}
		return nil
	})
	load := (&history.Load{Ledger: l, MayFail: true}).Start(s.Broker, "")
	load.Await(l.More(2000))
	load.End()
	d.FS.SetHook(nil)
	if torn.Load() == 0 {
		t.Error("no write was torn")
	}
	l.Check(t, "after torn writes", history.ReadAll(t, "after torn writes", s.Broker, l.Ends()))
	restartAfterCut(t, d, s, l)
}
