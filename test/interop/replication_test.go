//go:build interop

package interop

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/test/harness"
)

// The scenarios mostly wait for timers of Apache's programs, so they run side by side.
func TestReplication(t *testing.T) {
	t.Parallel()
	withApache := func(scenario func(*testing.T)) func(*testing.T) {
		return func(t *testing.T) {
			fixture.Slow(t)
			isolated(t, scenario)
		}
	}
	for name, scenario := range map[string]func(t *testing.T){
		"migration":       withApache(migration),
		"migration users": withApache(migrationOfUsers),
		"migration 4.9":   withApache(migrationFromApache4),
		"Apache slave":    withApache(apacheSlave),
		"samples":         samplePairs,
		"consumers":       consumersFailOver,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			scenario(t)
		})
	}
}

const (
	// With smallSegments, bulk messages of sendTo fill a segment and a half.
	bulk, bodyBytes = 100, 15_000
	smallSegments   = "mappedFileSizeCommitLog=1048576\nmaxMessageSize=262144"
	segmentBytes    = 1 << 20
	// longLag keeps a slave in the in-sync set on a slow machine.
	longLag = "slaveTimeout=60000"
)

// checkPlaces demands that exactly the acknowledged messages were delivered, at their queue offsets.
func checkPlaces(t *testing.T, sent []acked, got []received) {
	t.Helper()
	checkCameOnce(t, sent, got)
	for _, r := range got {
		if !slices.ContainsFunc(sent, func(s acked) bool { return s.key == r.key && s.queue == r.queue && s.offset == r.offset }) {
			t.Fatalf("%+v was not sent there", r)
		}
	}
}

// Apache's slave copies the history of our master, acknowledges across a segment's end, resumes after a
// kill, and serves everything when the master is dead.
func apacheSlave(t *testing.T) {
	dir := t.TempDir()
	namesrv := startNamesrv(t, dir)
	master := startNode(t, "master", namesrv, "brokerName=broker-a\nbrokerRole=SYNC_MASTER\n"+smallSegments+"\n"+longLag,
		"broker.replication.classic_allow=127.0.0.1", "broker.vip_channel=true")
	port := harness.FreePort(t)
	startSlave := func() *process {
		p := start(t, "apache-slave", dir, nil, program(t, java), "broker", filepath.Join(dir, "slave"), fmt.Sprint(port), namesrv,
			"brokerId=1", "brokerRole=SLAVE", "slaveReadEnable=true", smallSegments, "mappedFileSizeConsumeQueue=6000000",
			"mappedFileSizeTimerLog=1048576", "registerNameServerPeriod=10000")
		if err := p.awaitText(bootTime, "boot success"); err != nil {
			t.Fatal(err)
		}
		return p
	}
	createTopics(t, namesrv, master.address, "Orders")
	sent := sendTo(t, master.address, "Orders", 0, bulk)

	slave := startSlave()
	before := master.awaitInSync(t)
	sent = append(sent, sendTo(t, master.address, "Orders", 1000, bulk)...)
	slave.kill()
	master.await(t, "has lost its slave", func(s *replica.Status) bool {
		return !slices.ContainsFunc(s.Slaves, func(slave replica.SlaveStatus) bool { return slave.Connected })
	})
	startSlave()
	master.awaitInSync(t)
	sent = append(sent, sendTo(t, master.address, "Orders", 2000, bulk)...)
	after := master.awaitInSync(t)
	if before.End < segmentBytes || after.End/segmentBytes == before.End/segmentBytes {
		t.Fatalf("the log grew from %d to %d, which passes too few segment ends", before.End, after.End)
	}
	wantTexts(t, haStatus(t, namesrv, master.address), "#SlaveNum 1 ", "#InSyncSlaveNum 1 ", " OK ")
	waitFor(t, "Apache's slave has copied the topic", func(ctx context.Context) error {
		resp, err := call(ctx, loopback(port), protocol.GetTopicConfig, &protocol.TopicRequest{Topic: "Orders"})
		if err != nil {
			return err
		}
		return resp.Err()
	})
	awaitBroker(t, namesrv, "Orders", 1, loopback(port))

	master.process.kill()
	checkPlaces(t, sent, java540.consume(t, len(sent), "--namesrv", namesrv, "--topic", "Orders", "--timeout", "170"))
}

// sample has the properties of a file in the directories 2m-2s-sync and 2m-2s-async of Apache's distribution.
func sample(name string, id int, role string) string {
	return fmt.Sprintf("brokerClusterName=DefaultCluster\nbrokerName=%s\nbrokerId=%d\ndeleteWhen=04\nfileReservedTime=48\nbrokerRole=%s\nflushDiskType=ASYNC_FLUSH\n",
		name, id, role)
}

// Apache's sample files run as Sluice pairs, and mqadmin shows their state.
func samplePairs(t *testing.T) {
	for _, role := range []string{"SYNC_MASTER", "ASYNC_MASTER"} {
		dir := t.TempDir()
		namesrv := startNamesrv(t, dir)
		keys := []string{"broker.replication.max_lag=60s"}
		if role == "ASYNC_MASTER" { // alone, it is also the role of a single broker
			keys = append(keys, "access.peer_secret_file="+writeConfig(t, dir, "peer.key", strings.Repeat("0123456789abcdef", 4)))
		}
		var masters, slaves []*node
		for _, name := range []string{"broker-a", "broker-b"} {
			masters = append(masters, startNode(t, role+"-"+name, namesrv, sample(name, 0, role), keys...))
			slaves = append(slaves, startNode(t, role+"-"+name+"-s", namesrv, sample(name, 1, "SLAVE"), keys...))
		}
		for i, master := range masters {
			createTopics(t, namesrv, master.address, "Orders")
			awaitBroker(t, namesrv, "Orders", 0, master.address)
			awaitBroker(t, namesrv, "Orders", 1, slaves[i].address)
		}
		var sent []acked
		for i, master := range masters {
			sent = append(sent, sendTo(t, master.address, "Orders", 100*i, 20)...)
			end := master.await(t, "has messages", func(s *replica.Status) bool { return s.End > 0 }).End
			slaves[i].awaitLog(t, end)
		}
		if role == "SYNC_MASTER" {
			end := masters[0].awaitInSync(t).End
			wantTexts(t, haStatus(t, namesrv, masters[0].address),
				fmt.Sprintf("#MasterCommitLogMaxOffset %d ", end), "#SlaveNum 1 ", "#InSyncSlaveNum 1 ", fmt.Sprintf(" %d 0 ", end), " OK ")
			wantTexts(t, haStatus(t, namesrv, slaves[0].address), "#MasterAddr "+masters[0].haAddress, fmt.Sprintf("#CommitLogMaxOffset %d ", end))
		}
		for _, master := range masters {
			master.process.kill()
		}
		var got []received
		for _, slave := range slaves {
			got = append(got, awaitStored(t, slave.address, "Orders", len(sent)/2)...)
			slave.process.kill()
		}
		checkPlaces(t, sent, got)
	}
}

// Java and Go consumers read from the slave while the master is dead, and get nothing twice when it returns.
func consumersFailOver(t *testing.T) {
	namesrv := startNamesrv(t, t.TempDir())
	master := startNode(t, "master", namesrv, sample("broker-a", 0, "SYNC_MASTER")+smallSegments+"\n"+longLag)
	slave := startNode(t, "slave", namesrv, sample("broker-a", 1, "SLAVE")+smallSegments+"\n"+longLag)
	createTopics(t, namesrv, master.address, "Orders")
	master.awaitInSync(t)
	awaitBroker(t, namesrv, "Orders", 1, slave.address)
	sent := sendTo(t, master.address, "Orders", 0, 40)
	groups := []string{"go", "java", "restarted"}
	consume := func(c client, group string) *process {
		return c.start(t, "consume", "--namesrv", namesrv, "--topic", "Orders", "--group", group, "--stay", "true", "--timeout", "1200")
	}
	consumers := []*process{consume(go213, groups[0]), consume(java540, groups[1]), consume(java540, groups[2])}
	awaitAll := func() {
		t.Helper()
		for _, p := range consumers {
			awaitDelivered(t, sent, p)
		}
	}
	awaitAll()
	for _, group := range groups {
		awaitCommitted(t, master.address, "Orders", group, sent)
	}

	// Paused consumers get at most one response per queue from the master.
	signalAll(t, consumers, syscall.SIGSTOP)
	sent = append(sent, sendTo(t, master.address, "Orders", 100, 40)...)
	slave.awaitLog(t, master.awaitInSync(t).End) // it serves a message once it has heard that it is committed
	master.process.kill()
	signalAll(t, consumers, syscall.SIGCONT)
	awaitAll()
	// Now only the slave knows how far this group is. The Go client commits only to a master.
	awaitCommitted(t, slave.address, "Orders", "restarted", sent)
	consumers[2].kill()
	checkPlaces(t, sent, deliveries(t, consumers[2].lines()))
	consumers = consumers[:2]

	master.start(t)
	awaitBroker(t, namesrv, "Orders", 0, master.address)
	master.awaitInSync(t)
	awaitCommitted(t, master.address, "Orders", "restarted", sent)
	more := sendTo(t, master.address, "Orders", 200, 40)
	checkPlaces(t, more, java540.consume(t, len(more), "--namesrv", namesrv, "--topic", "Orders", "--group", "restarted", "--timeout", "170"))
	sent = append(sent, more...)
	awaitAll()
	for i, p := range consumers {
		awaitCommitted(t, master.address, "Orders", groups[i], sent)
		checkPlaces(t, sent, deliveries(t, p.lines()))
	}
}

func signalAll(t *testing.T, processes []*process, signal syscall.Signal) {
	t.Helper()
	for _, p := range processes {
		if err := p.cmd.Process.Signal(signal); err != nil {
			t.Fatal(err)
		}
	}
}
