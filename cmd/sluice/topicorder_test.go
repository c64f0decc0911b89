package main

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestChangingTheWriteQueuesOfAFIFOTopicWarnsOfItsBacklog(t *testing.T) {
	fixture.Slow(t)
	c := newGroupCluster(t, 2)
	const behind = "FIFO topic orders has a backlog for these consumer groups: audit, billing. "
	onB := " --broker " + c.brokers[1]
	check := func(line, warning string) {
		t.Helper()
		r := c.sluice(line)
		if r.code != exitOK || !strings.Contains(r.err, warning) || strings.Contains(r.err, "pause the producers") != (warning != "") {
			t.Errorf("sluice %s: exit %d and %q, want the warning %q", line, r.code, r.err, warning)
		}
	}
	reset := func(group, to string) { c.expect("group reset "+group+" --topic orders --yes --to "+to, exitOK) }

	check("topic create empty --type fifo", "")
	check("topic update empty --queues 9", "")
	c.send(4)
	check("topic update orders --queues 2", "") // not FIFO yet
	check("topic update orders --queues 3 --type fifo", "a backlog that no consumer group has read")
	for group, to := range map[string]string{"audit": "earliest", "billing": "earliest", "done": "latest"} {
		c.expect("group create --ordered "+group, exitOK)
		reset(group, to)
	}
	check("topic update orders --queues 4", behind)
	check("topic create orders --queues 4", "")
	check("topic update orders --read-queues 5", "")
	check("topic update orders --write-queues 2"+onB, behind)
	check("topic update orders --perm r", "")
	check("topic update orders --write-queues 3", behind)
	check("topic update orders --perm rw", "")
	check("topic update orders --perm r"+onB, behind)
	check("topic update orders --perm rw"+onB, behind)
	check("topic delete orders --yes"+onB, behind)
	check("topic create orders"+onB, behind) // only the other broker has the type and the backlog

	reset("audit", "latest")
	reset("billing", "latest")
	check("topic update orders --queues 16", "")
	reset("billing", "earliest")
	check("topic delete orders --yes", "")
}

func TestFIFOTopicOfASidecarWithoutGroupsChangesWithoutAWarning(t *testing.T) {
	edge := nodetest.Start(t, nil, t.TempDir(), "roles=sidecar", "sidecar.inputs.rocketmq.listen=127.0.0.1:0", "sidecar.inputs.http.listen=127.0.0.1:0")
	c := &groupCluster{t: t, namesrv: edge.Addr(nodetest.SidecarRocketMQ)}
	c.expect("topic create ledger --type fifo --queues 2", exitOK)
	c.expect("send ledger x", exitOK)
	if r := c.sluice("topic update ledger --queues 3"); r.code != exitOK || r.err != "" {
		t.Errorf("exit %d and %q", r.code, r.err)
	}
}
