package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sluicemq/sluice/internal/replica"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// detachReplica prepares a replicated store for an offline change, and tells the user what follows from it. It does
// nothing to other stores. The new epoch is durable before the caller changes anything, so after a power cut the
// peers cannot mistake changed records for their own.
func detachReplica(dir string, log io.Writer) error {
	if !wasReplicated(dir) {
		return nil
	}
	o, err := keepAll(dir, log)
	if err != nil {
		return err
	}
	if err := replica.Recover(segment.OS(), dir); err != nil {
		return err
	}
	store, err := spool.Open(o)
	if err != nil {
		return err
	}
	if err := errors.Join(replica.Detach(segment.OS(), dir, store.End()), store.Close()); err != nil {
		return err
	}
	_, err = fmt.Fprintf(log, "sluice: %s is replicated. If it is the master's, its slaves copy this change. If it is a slave's, "+
		"the master's state replaces its own, and added messages stop it until 'sluice replica resync' discards them.\n", dir)
	return err
}

// wasReplicated reports whether a store has replica.json, or only its backup, as after a power cut during a save.
func wasReplicated(dir string) bool {
	for _, name := range []string{"replica.json", "replica.json.bak"} {
		if _, err := os.Stat(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			return true
		}
	}
	return false
}
