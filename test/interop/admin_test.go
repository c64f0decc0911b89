//go:build interop

package interop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// adminCommands are what operators type, in an order in which later ones depend on
// earlier ones. NS and BROKER stand for addresses, ID and UNIQUE for the two ids of a message,
// MEMBER for a consumer.
// Those behind "~" print speeds, sizes of files and the like: their figures are not compared.
// clusterRT and startMonitoring never end; users and rules have a test of their own.
const adminCommands = `
updateTopic -n NS -c DefaultCluster -t T -r 2 -w 2
updateSubGroup -n NS -c DefaultCluster -g g
~clusterList -n NS
~clusterList -n NS -m
~brokerStatus -n NS -b BROKER
topicRoute -n NS -t T
topicRoute -n NS -t None
topicClusterList -n NS -t T
topicStatus -n NS -t T
allocateMQ -n NS -t T -i a,b
getConsumerConfig -n NS -g g
consumerConnection -n NS -g g
consumerConnection -n NS -g none
producer -n NS -b BROKER
consumerStatus -n NS -g g
consumerProgress -n NS -g g
consumerProgress -n NS
queryMsgById -n NS -t T -i ID
queryMsgByKey -n NS -t T -k 1
queryMsgByOffset -n NS -t T -b broker-a -i 0 -o 0
queryCq -n NS -b BROKER -t T -q 0 -i 0 -c 1
~statsAll -n NS -t T
brokerConsumeStats -n NS -b BROKER
queryMsgByUniqueKey -n NS -t T -i UNIQUE
queryMsgById -n NS -t T -i ID -g g -d MEMBER
printMsg -n NS -t T
printMsgByQueue -n NS -t T -a broker-a -i 1 -p true -d true
consumeMessage -n NS -t T -b broker-a -i 0 -o 1 -c 2
producerConnection -n NS -g none -t T
producerConnection -n NS -g CLIENT_INNER_PRODUCER -t T
topicList -n NS
getBrokerConfig -n NS -b BROKER
getNamesrvConfig -n NS
exportConfigs -n NS -c DefaultCluster -f .
exportMetadata -n NS -c DefaultCluster -f .
exportMetrics -n NS -c DefaultCluster -f .
updateSubGroup -n NS -c DefaultCluster -g g2 -r 3
cloneGroupOffset -n NS -s g -d g2 -t T
resetOffsetByTime -n NS -g g2 -t T -s 0
getConsumerConfig -n NS -g g2
setConsumeMode -n NS -c DefaultCluster -t T -g g2 -m POP -q 1
updateTopicList -n NS -c DefaultCluster -f topics.json
updateSubGroupList -n NS -c DefaultCluster -f groups.json
getConsumerConfig -n NS -g listed
sendMessage -n NS -t T2 -p text -b broker-a -i 0
~checkMsgSendRT -n NS -t T2 -a 2
~sendMsgStatus -n NS -b broker-a -c 2
skipAccumulatedMessage -n NS -g g -t T
resetOffsetByTime -n NS -g g -t T -s now
updateBrokerConfig -n NS -b BROKER -k defaultTopicQueueNums -v 8
updateBrokerConfig -n NS -b BROKER -k configBlackList -v x
updateNamesrvConfig -n NS -k orderMessageEnable -v false
~wipeWritePerm -n NS -b broker-a
~addWritePerm -n NS -b broker-a
cleanExpiredCQ -n NS -b BROKER
cleanUnusedTopic -n NS -b BROKER
deleteExpiredCommitLog -n NS -b BROKER
updateKvConfig -n NS -s n -k k -v v
deleteKvConfig -n NS -s n -k k
updateOrderConf -n NS -t T -m put -v broker-a:2
updateOrderConf -n NS -t T -m get
updateTopicPerm -n NS -c DefaultCluster -t T -p 4
deleteSubGroup -n NS -c DefaultCluster -g g2
deleteTopic -n NS -c DefaultCluster -t T2`

// adminDiffers are the commands whose output differs on purpose: the lines that only
// Apache's servers bring about, after "-", and those that only ours do, after "+".
var adminDiffers = map[string][]string{
	// What the exporter still reads, what explains a group's missing or double messages, and the memory budget.
	"~brokerStatus -n NS -b BROKER": {"+brokerVersion : 0", "+duplicateClientIds : 0", "+getTransferedTps : 0", "+groupSubscriptionConflicts : 0",
		"+memoryEvictions_decoding : 0", "+memoryEvictions_input : 0", "+memoryEvictions_output : 0", "+memoryEvictions_spare : 0", "+memoryEvictions_staging : 0",
		"+memoryLimit_decoding : 0", "+memoryLimit_input : 0", "+memoryLimit_output : 0", "+memoryLimit_spare : 0", "+memoryLimit_staging : 0",
		"+memoryUsed_decoding : 0", "+memoryUsed_input : 0", "+memoryUsed_output : 0", "+memoryUsed_spare : 0", "+memoryUsed_staging : 0",
		"+memoryWaits_decoding : 0", "+memoryWaits_input : 0", "+memoryWaits_output : 0", "+memoryWaits_spare : 0", "+memoryWaits_staging : 0",
		"+transactionsGivenUp : 0", "+transactionsLost : 0", "+transactionsOpen : 0"},
	// The topics of parts that we do without.
	"topicList -n NS": {"-BenchmarkTest", "-RMQ_SYS_ROCKSDB_TRANS_HALF_TOPIC", "-RMQ_SYS_ROCKSDB_TRANS_OP_HALF_TOPIC",
		"-rmq_sys_REVIVE_LOG_DefaultCluster", "-rmq_sys_SYNC_BROKER_MEMBER_broker-a"},
	// Other defaults, and a key that only older releases have.
	"getBrokerConfig -n NS -b BROKER": {"+diskMaxUsedSpaceRatio = 0", "+filterServerNums = 0", "+flushDiskType = SYNC_FLUSH", "+transactionCheckMax = 127"},
}

// Apache's mqadmin against its own servers and ours, in the same state and with a consumer
// connected: it prints the same.
func TestAdminToolSeesNoDifference(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	var output [2]map[string][]string
	for i, servers := range []func(*testing.T) *cluster{startSluiceCluster, startApache} {
		if !t.Run([]string{"sluice", "apache"}[i], func(t *testing.T) { output[i] = administer(t, servers(t)) }) {
			return
		}
	}
	for _, command := range strings.Split(strings.TrimSpace(adminCommands), "\n") {
		t.Run(command, func(t *testing.T) {
			var difference []string
			want, got := output[1][command], output[0][command]
			// Of Apache's hundreds of settings we tell those that mean something here.
			some := strings.HasPrefix(command, "getBrokerConfig") || strings.HasPrefix(command, "getNamesrvConfig")
			for _, line := range want {
				if !some && !slices.Contains(got, line) {
					difference = append(difference, "-"+line)
				}
			}
			for _, line := range got {
				if !slices.Contains(want, line) {
					difference = append(difference, "+"+line)
				}
			}
			slices.Sort(difference)
			if !slices.Equal(difference, adminDiffers[command]) {
				t.Errorf("difference:\n%s\nknown is:\n%s", strings.Join(difference, "\n"), strings.Join(adminDiffers[command], "\n"))
			}
		})
	}
}

// administer fills a cluster, runs all commands and returns what each printed.
func administer(t *testing.T, c *cluster) map[string][]string {
	t.Helper()
	fillTopic(t, c)
	reader := java540.start(t, "consume", "--namesrv", c.namesrv, "--topic", "T", "--group", "g", "--instance", "reader", "--stay", "true", "--timeout", "900")
	err := reader.await(bootTime, "10 messages", func(lines []string) bool { return len(deliveries(t, lines)) >= 10 })
	if err != nil {
		t.Fatal(err)
	}
	broker := c.brokerAddr(t)
	// The tool tells what the group has committed, also of its retries.
	behind := map[string][]received{"T": deliveries(t, reader.lines()), "%RETRY%g": {{offset: -1}}}
	for topic, messages := range behind {
		for _, d := range messages {
			if err := eventually(bootTime, func(ctx context.Context) error { return passed(ctx, broker, topic, "g", d) }); err != nil {
				t.Fatal(err)
			}
		}
	}
	dir := t.TempDir()
	writeConfig(t, dir, "topics.json", `[{"topicName":"T2","readQueueNums":1,"writeQueueNums":1,"perm":6}]`)
	writeConfig(t, dir, "groups.json", `[{"groupName":"listed","retryMaxTimes":5}]`)
	var members struct{ ConsumerIDList []string }
	listed := ask(t, c, question{to: "broker", code: protocol.GetConsumerListByGroup, fields: map[string]string{"consumerGroup": "g"}})
	if err := json.Unmarshal(listed.Body, &members); err != nil || len(members.ConsumerIDList) != 1 {
		t.Fatalf("members: %v %s", err, listed.Body)
	}
	tool := start(t, "mqadmin", dir, []string{"CLIENT_HOME=" + t.TempDir()}, program(t, java), "admins")
	fill := strings.NewReplacer("~", "", "NS", c.namesrv, "BROKER", broker, "ID", message.OffsetID(netip.MustParseAddrPort(broker), 0),
		"UNIQUE", uniqueKeys()[0], "MEMBER", members.ConsumerIDList[0])
	commands := strings.Split(strings.TrimSpace(adminCommands), "\n")
	for _, command := range commands {
		if _, err := io.WriteString(tool.stdin, fill.Replace(command)+"\n"); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(tool.stdin.Close(), tool.wait(10*time.Minute)); err != nil {
		t.Fatalf("%v\n%s", err, tail(tool))
	}
	output, next := map[string][]string{}, -1
	for _, line := range tool.lines() {
		if strings.HasPrefix(line, "$") {
			next++
			continue
		}
		if next < 0 || next >= len(commands) {
			continue
		}
		if line = plain(line, commands[next][0] != '~'); line != "" && !slices.Contains(output[commands[next]], line) {
			output[commands[next]] = append(output[commands[next]], line)
		}
	}
	if next != len(commands) {
		t.Fatalf("the tool ended after %d of %d commands\n%s", next, len(commands), tail(tool))
	}
	exported, err := os.ReadFile(filepath.Join(dir, "metadata.json"))
	if err != nil {
		t.Fatal(err)
	}
	const export = "exportMetadata -n NS -c DefaultCluster -f ."
	for line := range strings.Lines(string(exported)) {
		output[export] = append(output[export], strings.TrimSuffix(plain(line, true), ","))
	}
	return output
}

// uniqueKeys are those of the messages at both servers. The tool reads a time from them.
var uniqueKeys = sync.OnceValue(func() (keys []string) {
	maker := message.NewUniqueKeys(netip.MustParseAddr("127.0.0.1"), 1, time.Now)
	for range 10 {
		keys = append(keys, maker.Next())
	}
	return keys
})

// fillTopic puts the same messages into the same places at every server, as no client would.
func fillTopic(t *testing.T, c *cluster) {
	t.Helper()
	requests := []question{{to: "broker", code: protocol.UpdateAndCreateTopic, fields: topicFields("T", 2)}}
	for n, key := range uniqueKeys() {
		properties := map[string]string{"properties": fmt.Sprintf("KEYS\x01%d\x02TAGS\x01A\x02UNIQ_KEY\x01%s\x02", n, key)}
		requests = append(requests, question{to: "broker", code: protocol.SendMessage, fields: sendFields("T", n/7, properties), body: body(n)})
	}
	for _, q := range requests {
		if err := ask(t, c, q).Err(); err != nil {
			t.Fatal(err)
		}
	}
}

var (
	calls   = regexp.MustCompile(`^\s*(at |\.\.\. \d+ more)`) // of a Java stack
	numbers = regexp.MustCompile(`-?\d[\d.,:]*([eE][+-]?\d+)?`)
	ids     = regexp.MustCompile(`\b[0-9A-F]{32,}\b`)
	blanks  = regexp.MustCompile(`\s+`)
	// Apache's servers tell figures of times that they have run for, ours all of them.
	windows = regexp.MustCompile(`0( 0)+$|(putMessageDistributeTime) .*`)
	version = regexp.MustCompile(`sluice \((V\w+)\)`)
)

// particular is what no two servers have alike: ports, paths, times, and places and sizes in the log,
// where our records have a sum of their own.
var particular = regexp.MustCompile(`127\.0\.0\.1:\d+|\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(,\d+)?|\d+#\d+|\d{13,}|` +
	`(?i)(storeSize|commitLog ?Offset|physicSize|spentTimeMills|Consume TPS|listenPort) *[=:] *[\d.]+|X@\d+|/\S*TestAdmin\S*`)

// plain is a line of output without what differs from run to run.
func plain(line string, withFigures bool) string {
	if calls.MatchString(line) {
		return ""
	}
	line = particular.ReplaceAllString(ids.ReplaceAllString(line, "X"), "${2}0")
	line = version.ReplaceAllString(line, "$1")
	line = strings.TrimSpace(blanks.ReplaceAllString(line, " "))
	if withFigures {
		return line
	}
	return windows.ReplaceAllString(numbers.ReplaceAllString(line, "0"), "0$2")
}

// passed tells whether a group's offset is behind a message.
func passed(ctx context.Context, broker, topic, group string, d received) error {
	resp, err := call(ctx, broker, protocol.QueryConsumerOffset,
		&protocol.QueryConsumerOffsetRequest{ConsumerGroup: group, Topic: topic, QueueID: int32(d.queue), SetZeroIfNotFound: protocol.Some(false)})
	if err != nil {
		return err
	}
	var h protocol.OffsetResponse
	if err := errors.Join(resp.Err(), resp.DecodeHeader(&h)); err != nil {
		return err
	}
	if h.Offset <= d.offset {
		return fmt.Errorf("queue %d is read up to %d, want more than %d", d.queue, h.Offset, d.offset)
	}
	return nil
}
