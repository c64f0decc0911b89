package storestatus

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/spool"
)

func TestOnlyADiskErrorBlamesTheDisk(t *testing.T) {
	master := func() replica.Status { return replica.Status{Role: replica.Master, State: replica.Serving} }
	slave := func() replica.Status { return replica.Status{Role: replica.Slave, State: replica.Searching} }
	diskError := fmt.Errorf("%w: input/output error", spool.ErrDisk)
	for _, c := range []struct {
		name        string
		refusing    error
		replication func() replica.Status
		want        string
	}{
		{"a master steps down", spool.ErrClosed, master, "master-waiting"},
		{"a master has become a slave", spool.ErrClosed, slave, "slave-not-following"},
		{"a slave has become the master", spool.ErrFollower, master, "master-waiting"},
		{"a single store stops", spool.ErrClosed, nil, "store-closed"},
		{"a master's disk fails", diskError, master, "store-unwritable"},
		{"a single store's disk fails", diskError, nil, "store-unwritable"},
	} {
		t.Run(c.name, func(t *testing.T) {
			stats := func() spool.Stats { return spool.Stats{Refusing: c.refusing} }
			r := NewWatch(Sources{Stats: stats, Parts: health.List(nil), Replication: c.replication}).Report()
			if len(r.Health) != 1 || r.Health[0].Code != c.want {
				t.Errorf("the problems are %v, want only %s", r.Health, c.want)
			}
			if r.Spool.Writable || r.Health.Ready() == nil || r.Health.Progressing() != nil {
				t.Errorf("writable: %t, ready: %v, progressing: %v; want a live store that is not ready", r.Spool.Writable, r.Health.Ready(), r.Health.Progressing())
			}
		})
	}
}

func TestAdviceForAFullStoreFollowsItsCause(t *testing.T) {
	for cause, raisesLimit := range map[error]bool{spool.ErrMaxBytes: true, spool.ErrFull: false} {
		found := refusal(spool.Stats{Refusing: fmt.Errorf("%w: details", cause)})
		if len(found) != 1 || found[0].Code != "store-full" || strings.Contains(found[0].Fix, "store.max_bytes") != raisesLimit {
			t.Errorf("got %+v; want store-full, and advice on the limit: %v", found, raisesLimit)
		}
	}
}
