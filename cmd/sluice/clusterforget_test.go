package main

import (
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestClusterForgetRetiresOnlyAStoppedBroker(t *testing.T) {
	fixture.Slow(t)
	c := newGroupCluster(t, 1)
	t.Run("while it runs", func(t *testing.T) {
		addr := nodetest.Start(t, nil, t.TempDir(), "roles=broker", "broker.listen=127.0.0.1:0", "broker.namesrv=["+c.namesrv+"]", "broker.name=broker-b").Addr(node.Broker)
		c := &groupCluster{t: t, namesrv: c.namesrv}
		for _, topic := range []string{"orders", "ledger"} {
			c.expect("topic create "+topic+" --queues 2 --broker "+addr, exitOK)
			c.await("route "+topic, addr)
		}
		c.expect("cluster forget broker-b", exitFailure, "still registered")
	})
	c.await("route orders", "broker-b away 2 2 rw")
	c.expect("topic delete ledger --yes", exitFailure, "sluice cluster forget broker-b")
	c.expect("topic create other", exitOK, "warning: broker broker-b is away")
	c.expect("cluster forget typo", exitFailure, "no name server knows")
	c.expect("cluster forget broker-b", exitOK, "removed broker-b from")
	c.expect("send ledger x", exitOK)
}
