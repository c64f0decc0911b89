package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sluicemq/sluice/internal/cluster/replica"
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
	role, err := replica.ConfiguredRole(segment.OS(), dir)
	if err != nil {
		return err
	}
	consequence := manualConsequence
	if role == replica.Auto {
		consequence = autoConsequence
	}
	_, err = fmt.Fprintf(log, "sluice: %s is replicated. %s\n", dir, consequence)
	return err
}

// What an offline change means for a store with the role master or slave, and for one with the role auto.
const (
	manualConsequence = "If it is the master's, its slaves copy this change. If it is a slave's, " +
		"the master's state replaces its own, and added messages stop it until 'sluice replica resync' discards them."
	autoConsequence = "The change lasts only if this replica is elected next: stop the group with its master last, change the master's store, " +
		"and start the slaves after it has been elected. Any other master's state replaces this one's, and added messages stop it until 'sluice replica resync'."
)

// wasReplicated reports whether a store has replica.json, or only its backup, as after a power cut during a save.
func wasReplicated(dir string) bool {
	for _, name := range []string{"replica.json", "replica.json.bak"} {
		if _, err := os.Stat(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			return true
		}
	}
	return false
}
