//go:build interop

package interop

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/protocol"
)

// slaveOfApache is the broker.conf of a Sluice slave for the master of startApacheAt.
const slaveOfApache = "brokerName=broker-a\nbrokerId=1\nbrokerRole=SLAVE\ntransactionTimeOut=1000\ntransactionCheckInterval=1000\ntransactionCheckMax=127\n" + smallSegments + "\n"

// patientApache keeps Apache from rejecting sends on a slow machine.
const patientApache = "syncFlushTimeout=60000\nwaitTimeMillsInSendQueue=60000\nosPageCacheBusyTimeOutMills=60000"

const followApache = "broker.replication.protocol=rocketmq"

// apacheLogEnd returns where a broker's log ends.
func apacheLogEnd(t *testing.T, broker string) int64 {
	t.Helper()
	var info protocol.KVTable
	if err := protocol.Unmarshal(request(t, broker, protocol.GetBrokerRuntimeInfo, nil, "").Body, &info); err != nil {
		t.Fatal(err)
	}
	end, err := strconv.ParseInt(info.Table["commitLogMaxOffset"], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return end
}

// awaitTable waits until ok accepts a table that a slave has copied.
func (n *node) awaitTable(t *testing.T, name string, ok func(data []byte) bool) {
	t.Helper()
	waitFor(t, "the slave has copied "+name, func(context.Context) error {
		data, err := os.ReadFile(filepath.Join(n.data, "broker", "config", name))
		if err == nil && !ok(data) {
			err = fmt.Errorf("it has %.300q", data)
		}
		return err
	})
}

// takeOver stops Apache's master, and promotes its slave.
func (n *node) takeOver(t *testing.T, apache *cluster, topic string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), program(t, sluice), "replica", "promote", "--data", n.data).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "stop it first") {
		t.Fatalf("promotion beside a running master: %v\n%s", err, out)
	}
	apache.end(t, true)
	n.await(t, "has lost its master", func(s *replica.Status) bool { return s.State == replica.Searching })
	runSluice(t, "", "replica", "promote", "--data", n.data)
	n.await(t, "serves", (*replica.Status).Ready)
	awaitBroker(t, apache.namesrv, topic, 0, n.address)
}

// checkWrongProtocolIsHarmless demands that a slave that speaks Sluice's protocol to Apache names the setting
// to change, and that Apache does not mistake its first bytes for an acknowledgement.
func checkWrongProtocolIsHarmless(t *testing.T, slave *node, master string) {
	t.Helper()
	waitFor(t, "Apache has read the slave's first bytes", func(context.Context) error {
		var info struct {
			HAConnectionInfo []struct {
				SlaveAckOffset int64 `json:"slaveAckOffset"`
				InSync         bool  `json:"inSync"`
			} `json:"haConnectionInfo"`
		}
		if err := protocol.Unmarshal(request(t, master, protocol.GetBrokerHAStatus, nil, "").Body, &info); err != nil {
			return err
		}
		for _, c := range info.HAConnectionInfo {
			if c.SlaveAckOffset >= 0 || c.InSync && c.SlaveAckOffset != -1 {
				t.Fatalf("Apache counts the slave: %+v", c)
			}
			if c.SlaveAckOffset != -1 { // Apache's value before the first report
				return nil
			}
		}
		return fmt.Errorf("its connections are %+v", info.HAConnectionInfo)
	})
	slave.await(t, "names the setting", func(s *replica.Status) bool { return strings.Contains(s.Problem, "replication.protocol to rocketmq") })
}

// A Sluice slave joins a live Apache master, acknowledges for it, and takes over its messages, offsets,
// delayed messages and open transactions.
func migration(t *testing.T) {
	// Apache checks no transaction here: it would commit some twice, whatever its slave does.
	apache := startApacheAt(t, "apache540", t.TempDir(), savedTimers, "brokerRole=SYNC_MASTER", smallSegments, longLag, patientApache,
		"messageDelayLevel=1s 20s", "transactionTimeOut=3600000")
	namesrv, master := apache.namesrv, apache.brokerAddr(t)
	on := func(topic string, args ...string) []string {
		return append([]string{"--namesrv", namesrv, "--topic", topic}, args...)
	}
	createTopics(t, namesrv, master, "Orders", "Timed", "Tx", "Recreated", "Deleted")

	// The history: more than a segment, committed offsets, delivered delays, and deleted topics.
	consumed := sendTo(t, master, "Orders", 0, bulk)
	early := append(sendTo(t, master, "Timed", 0, 4, "TIMER_DELAY_MS", "1000"), sendTo(t, master, "Timed", 10, 4, "DELAY", "1")...)
	for _, topic := range []string{"Recreated", "Deleted"} {
		sendTo(t, master, topic, 0, 8)
		awaitStored(t, master, topic, 8)
		request(t, master, protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: topic}, "")
	}
	createTopics(t, namesrv, master, "Recreated")
	recreated := sendTo(t, master, "Recreated", 100, 3)
	billing := java540.start(t, "consume", on("Orders", "--group", "billing", "--stay", "true", "--timeout", "1200")...)
	awaitCommitted(t, master, "Orders", "billing", consumed)
	billing.kill()
	awaitStored(t, master, "Timed", len(early))
	delivered := time.Now()

	slave := startNode(t, "slave", namesrv, slaveOfApache+"messageDelayLevel=1s 20s")
	checkWrongProtocolIsHarmless(t, slave, master)
	slave.process.kill()
	slave.argv = append(slave.argv, "--set", followApache)
	slave.start(t)
	slave.awaitLog(t, apacheLogEnd(t, master))
	// After a kill, the slave verifies its last record, and resumes.
	slave.process.kill()
	slave.start(t)
	slave.awaitLog(t, apacheLogEnd(t, master))

	// From now on, Apache responds with SEND_OK only after the slave's acknowledgement.
	request(t, master, protocol.UpdateBrokerConfig, nil, "totalReplicas=2\ninSyncReplicas=2\n")
	const transactions = 8
	producer := go213.start(t, "transact", on("Tx", "--group", "tx-producers", "--count", fmt.Sprint(transactions))...)
	awaitAcknowledged(t, producer, transactions)
	unread := sendTo(t, master, "Orders", 1000, bulk)
	awaitEnded(t, apache, transactions/2)
	producer.kill()
	due := time.Now().Add(19 * time.Second) // Apache rounds a timer down to whole seconds
	late := append(sendTo(t, master, "Timed", 20, 4, "TIMER_DELAY_MS", "20000"), sendTo(t, master, "Timed", 30, 4, "DELAY", "2")...)
	awaitCommitted(t, slave.address, "Orders", "billing", consumed)
	slave.awaitTable(t, "timercheck", func(data []byte) bool { return int64(binary.BigEndian.Uint64(data)) > delivered.UnixMilli() })
	slave.awaitTable(t, "delayOffset.json", func(data []byte) bool {
		return strings.Contains(strings.ReplaceAll(string(data), `"`, ""), "1:4")
	})

	slave.takeOver(t, apache, "Orders")
	waiting := time.Now().Before(due) // on a slow machine, Apache may have delivered them just before it stopped

	answers := java540.start(t, "transact", on("Tx", "--group", "tx-producers", "--count", "0")...)
	unread = append(unread, sendTo(t, slave.address, "Orders", 2000, 8)...)
	billing = java540.start(t, "consume", on("Orders", "--group", "billing", "--stay", "true", "--timeout", "1200")...)
	checkPlaces(t, recreated, awaitStored(t, slave.address, "Recreated", len(recreated)))
	createTopics(t, namesrv, slave.address, "Deleted")
	if again := sendTo(t, slave.address, "Deleted", 100, 1); again[0].offset != 0 {
		t.Errorf("a topic that Apache deleted continues at offset %d", again[0].offset)
	}

	awaitStored(t, slave.address, "Timed", len(early)+1)
	if time.Now().Before(due) {
		t.Errorf("a delayed message came %v early", time.Until(due))
	}
	got := awaitStored(t, slave.address, "Timed", len(early)+len(late))
	awaitDelivered(t, unread, billing)
	checkPlaces(t, unread, deliveries(t, billing.lines()))
	if checkCameOnce(t, early, got); waiting {
		checkCameOnce(t, late, got)
	}

	open := []string{"2", "3", "6", "7"}
	if err := answers.await(bootTime, "questions about the open transactions", func(lines []string) bool { return len(asked(lines)) >= len(open) }); err != nil {
		t.Fatalf("%v: asked about %v", err, asked(answers.lines()))
	}
	committed := []acked{{key: "0"}, {key: "2"}, {key: "4"}, {key: "6"}}
	checkCameOnce(t, committed, awaitStored(t, slave.address, "Tx", len(committed)))
	if keys := slices.Sorted(slices.Values(asked(answers.lines()))); !slices.Equal(keys, open) {
		t.Errorf("asked about %v, want %v", keys, open)
	}
}

// The slave copies the users and rules of a master that demands signatures, and they apply after the promotion.
func migrationOfUsers(t *testing.T) {
	const access = `authenticationEnabled=true
authorizationEnabled=true
initAuthenticationUser={"username":"admin","password":"admin-secret"}
innerClientAuthenticationCredentials={"accessKey":"admin","secretKey":"admin-secret"}`
	dir := t.TempDir()
	apache := startApacheAt(t, "apache540", dir, append(strings.Split(access, "\n"), savedTimers, smallSegments,
		"authenticationMetadataProvider=org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider",
		"authorizationMetadataProvider=org.apache.rocketmq.auth.authorization.provider.LocalAuthorizationMetadataProvider")...)
	if err := os.Mkdir(filepath.Join(dir, "conf"), 0o755); err != nil {
		t.Fatal(err)
	}
	writeConfig(t, dir, "conf/tools.yml", "accessKey: admin\nsecretKey: admin-secret\n")
	for _, command := range []string{
		"updateTopic -t Orders", "updateTopic -t Secret", "createUser -u app -p app-secret",
		"createAcl -s User:app -r Topic:Orders,Group:* -a Pub,Sub -d Allow",
	} {
		args := append(strings.Fields(command), "-n", apache.namesrv, "-b", apache.brokerAddr(t))
		if out, err := mqadmin(t, dir, args...); err != nil || !strings.Contains(out, "success") {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
	}
	as := func(topic string) []string {
		return []string{"--namesrv", apache.namesrv, "--topic", topic, "--access-key", "app", "--secret-key", "app-secret"}
	}
	sent := java540.produce(t, append(as("Orders"), "--count", "8")...)

	slave := startNode(t, "slave", apache.namesrv, slaveOfApache+access, followApache)
	slave.await(t, "follows", func(s *replica.Status) bool { return s.State == replica.Following })
	slave.takeOver(t, apache, "Orders")

	sent = append(sent, java540.produce(t, append(as("Orders"), "--first", "100", "--count", "8")...)...)
	checkDelivered(t, sent, java540.consume(t, len(sent), append(as("Orders"), "--timeout", "170")...))
	denied := java540.start(t, "produce", as("Secret")...)
	if err := denied.awaitText(bootTime, "CODE: 16"); err != nil {
		t.Errorf("a send without a rule: %v\n%s", err, tail(denied))
	}
}

// Apache 4 has no timers and no request modes, and sends its tables whole.
func migrationFromApache4(t *testing.T) {
	apache := startApacheAt(t, "apache497", t.TempDir(), smallSegments)
	master := apache.brokerAddr(t)
	createTopics(t, apache.namesrv, master, "Orders")
	on := []string{"--namesrv", apache.namesrv, "--topic", "Orders"}
	consumed := java498.produce(t, append(on, "--count", "400", "--size", "3800")...)
	java498.consume(t, len(consumed), append(on, "--group", "billing", "--timeout", "170")...)

	slave := startNode(t, "slave", apache.namesrv, slaveOfApache, followApache)
	unread := java498.produce(t, append(on, "--first", "1000", "--count", "40")...)
	slave.awaitLog(t, apacheLogEnd(t, master))
	awaitCommitted(t, slave.address, "Orders", "billing", consumed)
	slave.takeOver(t, apache, "Orders")
	checkDelivered(t, unread, java498.consume(t, len(unread), append(on, "--group", "billing", "--timeout", "170")...))
}
