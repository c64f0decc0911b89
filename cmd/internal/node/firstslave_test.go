package node_test

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

// The master cannot serve without the slave, and the slave has only the name server to find it.
func TestFirstSlaveFindsAWaitingMaster(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	network := memnet.New()
	nodetest.Start(t, network, t.TempDir(), "roles=namesrv")
	start := func(role, id string) *nodetest.Node {
		return nodetest.Start(t, network, t.TempDir(), "roles=broker", "broker.listen=127.0.0.1:0",
			"broker.replication.role="+role, "broker.replication.id="+id, "broker.replication.listen=127.0.0.1:0",
			"broker.replication.min_in_sync=2", "broker.replication.max_lag=60s")
	}
	master, slave := start("master", "1").Replica(), start("slave", "2").Replica()
	for deadline := time.Now().Add(90 * time.Second); master.Status().State != replica.Serving; time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("master: %+v\nslave: %+v", master.Status(), slave.Status())
		}
	}
}
