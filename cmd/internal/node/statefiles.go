package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// stateFS returns the file system for the state files in a directory that belongs to no store, such as the name
// server's. Their losses count as problems of the process.
func (n *Node) stateFS(dir string) (segment.FS, error) {
	if n.states[dir] == nil {
		files, err := state.OpenStore(segment.OS(), dir, false, n.log)
		if err != nil {
			return nil, err
		}
		n.states[dir] = files
		n.monitor.Health.Add(health.Process, files)
		n.closers = append(n.closers, func() error { files.Close(); return nil })
		n.supervisor.addDependency("state files", func(ctx context.Context) error {
			<-ctx.Done()
			files.Close()
			return nil
		})
	}
	return n.states[dir].On(nil), nil
}

// storeRecordDir returns the directory that records that a role has a store. Each role has its own, because processes
// with different roles may share the data directory.
func storeRecordDir(c *configs.Config, role string) string {
	return filepath.Join(c.Data, role+"-state")
}

// checkStoreExists reports a loss if the data directory knows a store of the role that is gone, as when its disk is
// not mounted. The caller opens the store, and then calls record.
func (n *Node) checkStoreExists(c *configs.Config, role string, fsys segment.FS) (record func(), err error) {
	recordDir := storeRecordDir(c, role)
	recordFS, err := n.stateFS(recordDir)
	if err != nil {
		return nil, err
	}
	tracker, dir := state.Track(recordFS, filepath.Join(recordDir, role), n.log), StoreDir(c, role)
	missing := func(name string) bool {
		_, err := fsys.Stat(filepath.Join(dir, name))
		return errors.Is(err, fs.ErrNotExist)
	}
	if tracker.Noted() > 0 && missing("lock") && missing("commitlog") {
		tracker.Lost(fmt.Errorf("%s has no store any more", dir), 0)
	}
	return func() {
		if err := os.MkdirAll(recordDir, 0o750); err != nil {
			n.log.Warn("a later start will not notice if the store is gone", "store", role, "err", err)
		}
		tracker.Adopt()
	}, nil
}
