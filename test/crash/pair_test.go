//go:build system

package crash

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/history"
)

// A host is a replica and its disk.
type host struct {
	*harness.Replica
	t    *testing.T
	dir  string // of the store
	disk *disk  // nil: a crash is only a kill
}

// crash ends the process at once. On a lossy disk, that is a power cut.
func (h *host) crash() {
	if h.disk != nil {
		h.disk.FS.Cut()
	}
	h.Child.Kill()
}

// awaitCrashPoint lets a lossy disk lose its power at a random call that the load causes.
func (h *host) awaitCrashPoint(w *history.Load) {
	h.t.Helper()
	if h.disk != nil {
		w.Await(h.disk.FS.Arm(w.Ledger.Rand.IntN(cutCalls)))
	}
}

// restart starts a crashed host on what its disk has kept.
func (h *host) restart() {
	h.t.Helper()
	if h.disk != nil {
		h.disk.Restore()
	}
	h.Start()
}

// loseDisk deletes the store of a crashed host.
func (h *host) loseDisk() {
	h.t.Helper()
	if h.disk != nil {
		h.disk.Replace()
	} else if err := os.RemoveAll(h.dir); err != nil {
		h.t.Fatal(err)
	}
}

// checkFilesAreClassified fails on a file of the stopped host's store that replication does not know.
func (h *host) checkFilesAreClassified() {
	h.t.Helper()
	dir := h.dir
	if h.disk != nil { // a file that this process opens on the mount could block a concurrent fork
		dir = filepath.Join(h.disk.Backing(), filepath.Base(h.dir))
	}
	err := fs.WalkDir(os.DirFS(dir), ".", func(rel string, e fs.DirEntry, err error) error {
		if _, known := state.Lookup(rel); err == nil && !e.IsDir() && !known {
			h.t.Errorf("%s has the unclassified file %s", h.Name, rel)
		}
		return err
	})
	if err != nil {
		h.t.Error(err)
	}
}

// A pair is a master and a slave. Between two rounds both have min_in_sync 2 and are configured in their roles.
type pair struct {
	master, slave *host
	verified      history.Contents // the messages at the end of the last round
}

type pairConstructor func(t *testing.T, dirs [2]string, namesrv string) [2]*harness.Replica

func startPair(t *testing.T, construct pairConstructor, namesrv string, powerCuts bool) *pair {
	t.Helper()
	var hosts [2]*host
	for i := range hosts {
		hosts[i] = &host{t: t, dir: t.TempDir()}
		if powerCuts {
			hosts[i].disk = newDisk(t)
			hosts[i].dir = hosts[i].disk.dir
		}
	}
	for i, r := range construct(t, [2]string{hosts[0].dir, hosts[1].dir}, namesrv) {
		hosts[i].Replica = r
		r.Start()
	}
	p := &pair{master: hosts[0], slave: hosts[1]}
	p.awaitInSync()
	return p
}

func (p *pair) hosts() []*host { return []*host{p.master, p.slave} }

// crashBoth ends both processes at once.
func (p *pair) crashBoth() {
	for _, h := range p.hosts() {
		if h.disk != nil {
			h.disk.FS.Cut()
		}
	}
	p.master.crash()
	p.slave.crash()
}

func (p *pair) restartBoth() {
	p.slave.restart()
	p.master.restart()
}

// awaitInSync waits until the master serves, has committed its whole log, and could be replaced by the slave.
func (p *pair) awaitInSync() {
	p.master.t.Helper()
	p.slave.Await("a slave in sync", func(s replica.Status) bool { return s.State == replica.Following && s.InSync && s.Promotable })
	p.master.Await("a master with a slave", func(s replica.Status) bool {
		return s.Ready() && s.InSyncReplicas == 2 && s.Committed == s.End
	})
}

// promoteSurvivor makes the slave a master that serves alone, by the command or by a reload of its role.
func (p *pair) promoteSurvivor(byCommand bool) {
	p.master.t.Helper()
	p.master, p.slave = p.slave, p.master
	if byCommand {
		p.master.Command("replica", "promote")
	}
	p.master.Reload(replica.Master, 1)
	p.master.Await("a master that serves", func(s replica.Status) bool { return s.Ready() })
}

// restoreConfiguration waits for the slave after a change of roles, and writes those into both configurations.
func (p *pair) restoreConfiguration() {
	p.master.t.Helper()
	p.awaitInSync()
	p.master.Reload(replica.Master, 2)
	p.slave.Reload(replica.Slave, 2)
}

func (p *pair) stop() {
	p.master.t.Helper()
	for _, h := range p.hosts() {
		h.Child.Stop()
		h.checkFilesAreClassified()
	}
}
