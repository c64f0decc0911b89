package broker

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

// text sends a request that succeeds and returns its body as it is.
func (p *peer) text(code protocol.RequestCode, h protocol.Header) string {
	p.t.Helper()
	return string(p.must(code, h, nil).Body)
}

// storedAt is the store time of a message.
func (p *peer) storedAt(topic string, queue int32, offset int64) int64 {
	p.t.Helper()
	return p.pull(pullHeader(topic, queue, offset, "*", 0)).messages[0].StoreTimestamp
}

// sendSome stores messages in a queue.
func (e *engine) sendSome(topic string, queue int32, n int) {
	e.t.Helper()
	for range n {
		e.mustSend(topic, queue, "", "x")
		time.Sleep(time.Millisecond) // each message has its own store time
	}
}

// TestTopicReach: how far queues reach, in the form that Java's tools read: objects as
// keys, and a queue without messages as zeros. Tools wait for a new topic to be there.
func TestTopicReach(t *testing.T) { simulate(t, testTopicReach) }

func testTopicReach(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 2)
	e.sendSome("t", 1, 3)
	e.broker.stats.ForgetTopic("t") // its rate depends on the time
	want := fmt.Sprintf(`{"offsetTable":{{"brokerName":"broker-a","queueId":0,"topic":"t"}:{"lastUpdateTimestamp":0,"maxOffset":0,"minOffset":0},`+
		`{"brokerName":"broker-a","queueId":1,"topic":"t"}:{"lastUpdateTimestamp":%d,"maxOffset":3,"minOffset":0}},"topicPutTps":0}`, e.storedAt("t", 1, 2))
	if got := e.text(protocol.GetTopicStatsInfo, &protocol.TopicRequest{Topic: "t"}); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	e.want(e.call(protocol.GetTopicStatsInfo, &protocol.TopicRequest{Topic: "none"}, nil), protocol.TopicNotExist)
}

func (p *peer) lag(h *protocol.GetConsumeStatsRequest) protocol.ConsumeStats {
	p.t.Helper()
	var got protocol.ConsumeStats
	p.unmarshal(p.must(protocol.GetConsumeStats, h, nil), &got)
	return got
}

// TestLag: a group's lag has where the queue ends, what it has committed, what it has
// pulled, and when the last message that it consumed was stored.
func TestLag(t *testing.T) { simulate(t, testLag) }

func testLag(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 2)
	e.sendSome("t", 0, 5)
	h := pullHeader("t", 0, 0, "*", 0)
	h.MaxMsgNums = 4
	e.pull(h)
	e.want(e.commit("t", "g", 0, 2), protocol.Success)
	queue := func(id int32) protocol.MessageQueue {
		return protocol.MessageQueue{BrokerName: "broker-a", QueueID: id, Topic: "t"}
	}
	got := e.lag(&protocol.GetConsumeStatsRequest{ConsumerGroup: "g", Topic: "t"})
	want := protocol.OffsetWrapper{BrokerOffset: 5, ConsumerOffset: 2, PullOffset: 4, LastTimestamp: e.storedAt("t", 0, 1)}
	if len(got.OffsetTable) != 2 || got.OffsetTable[queue(0)] != want || got.OffsetTable[queue(1)] != (protocol.OffsetWrapper{}) {
		t.Errorf("lag is %+v, want %+v in queue 0 and nothing in queue 1", got.OffsetTable, want)
	}
	if got.ConsumeTPS <= 0 {
		t.Errorf("4 messages were consumed at %v a second", got.ConsumeTPS)
	}
	text := e.text(protocol.GetConsumeStats, &protocol.GetConsumeStatsRequest{ConsumerGroup: "g", Topic: "t"})
	if form := `"offsetTable":{{"brokerName":"broker-a","queueId":0,"topic":"t"}:{"brokerOffset":5,"consumerOffset":2,"lastTimestamp":`; !strings.Contains(text, form) {
		t.Errorf("%s\nlacks %s", text, form)
	}
}

// TestLagOfWhat: without a topic, the lag is that of all topics that the group has read
// and, while it is connected, subscribes to. A list is taken as it is. A group that nobody
// knows has none, with code 0: the admin client makes "not found" of it.
func TestLagOfWhat(t *testing.T) { simulate(t, testLagOfWhat) }

func testLagOfWhat(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	for _, topic := range []string{"a", "b"} {
		e.createTopic(topic, 1)
	}
	e.createGroup("g")
	e.want(e.commit("a", "g", 0, 0), protocol.Success)
	e.want(e.commit("b", "g", 0, 0), protocol.Success)
	topics := func(h protocol.GetConsumeStatsRequest) string {
		var names []string
		for q := range e.lag(&h).OffsetTable {
			names = append(names, q.Topic)
		}
		return strings.Join(inOrder(names), " ")
	}
	for _, c := range []struct {
		ask  protocol.GetConsumeStatsRequest
		want string
	}{
		{protocol.GetConsumeStatsRequest{ConsumerGroup: "g"}, "a b"},
		{protocol.GetConsumeStatsRequest{ConsumerGroup: "g", Topic: "b"}, "b"},
		{protocol.GetConsumeStatsRequest{ConsumerGroup: "g", Topic: "none"}, ""},
		{protocol.GetConsumeStatsRequest{ConsumerGroup: "none"}, ""},
	} {
		if got := topics(c.ask); got != c.want {
			t.Errorf("%+v: %q, want %q", c.ask, got, c.want)
		}
	}
	e.heartbeat("c", "g", subscription("a", "*"))
	if got := topics(protocol.GetConsumeStatsRequest{ConsumerGroup: "g"}); got != "a" {
		t.Errorf("of a group that subscribes to a: %q", got)
	}
	if got := topics(protocol.GetConsumeStatsRequest{ConsumerGroup: "g", TopicList: "a;b;"}); got != "a b" {
		t.Errorf("of a list: %q", got)
	}
}

// TestLagOfAllGroups: 317 sums up what no group has consumed yet.
func TestLagOfAllGroups(t *testing.T) { simulate(t, testLagOfAllGroups) }

func testLagOfAllGroups(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 1)
	e.createGroup("idle")
	e.sendSome("t", 0, 5)
	e.pull(pullHeader("t", 0, 0, "*", 0))
	e.want(e.commit("t", "g", 0, 2), protocol.Success)
	ask := func(order bool) (list protocol.ConsumeStatsList) {
		e.unmarshal(e.must(protocol.GetBrokerConsumeStats, &protocol.GetBrokerConsumeStatsRequest{IsOrder: order}, nil), &list)
		return list
	}
	list := ask(false)
	if list.TotalDiff != 3 || list.TotalInflightDiff != 3 || list.BrokerAddr != e.broker.Advertised() {
		t.Errorf("sums %+v, want 3 not consumed, all of them under way", list)
	}
	seen := map[string]int{}
	for _, one := range list.ConsumeStatsList {
		for group, topics := range one {
			seen[group] = len(topics)
		}
	}
	if n, ok := seen["idle"]; seen["g"] != 1 || !ok || n != 0 {
		t.Errorf("topics by group: %v", seen)
	}
	if list := ask(true); list.TotalDiff != 0 {
		t.Errorf("topics with a global order are %d behind; there are none", list.TotalDiff)
	}
}

// TestConsumeTimeSpan: when messages were stored, and how old the next one is.
func TestConsumeTimeSpan(t *testing.T) { simulate(t, testConsumeTimeSpan) }

func testConsumeTimeSpan(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 2)
	e.createGroup("g")
	e.sendSome("t", 0, 3)
	e.want(e.commit("t", "g", 0, 2), protocol.Success)
	var got protocol.ConsumeTimeSpans
	e.unmarshal(e.must(protocol.QueryConsumeTimeSpan, &protocol.GroupTopicRequest{Group: "g", Topic: "t"}, nil), &got)
	if len(got.ConsumeTimeSpanSet) != 2 {
		t.Fatalf("spans: %+v", got)
	}
	full, empty := got.ConsumeTimeSpanSet[0], got.ConsumeTimeSpanSet[1]
	if full.MinTimeStamp != e.storedAt("t", 0, 0) || full.ConsumeTimeStamp != e.storedAt("t", 0, 1) || full.MaxTimeStamp != e.storedAt("t", 0, 2) {
		t.Errorf("span of the full queue: %+v", full)
	}
	if age := time.Now().UnixMilli() - full.MaxTimeStamp; full.DelayTime != age {
		t.Errorf("the next message is %d ms old, at most %d were possible", full.DelayTime, age)
	}
	if empty.MinTimeStamp != -1 || empty.MaxTimeStamp != -1 || empty.DelayTime != 0 {
		t.Errorf("span of the empty queue: %+v", empty)
	}
}

// TestSmallestOffsetsChangeNothing (fault F29): asking for the smallest offsets, leaving a
// group out, takes no offset from it, now or after a restart.
func TestSmallestOffsetsChangeNothing(t *testing.T) { simulate(t, testSmallestOffsetsChangeNothing) }

func testSmallestOffsetsChangeNothing(t *testing.T) {
	dir := t.TempDir()
	e := start(t, dir, nil)
	e.createTopic("t", 2)
	e.sendSome("t", 0, 7)
	for group, offset := range map[string]int64{"g1": 1, "g2": 5, "g3": 7} {
		e.createGroup(group)
		e.want(e.commit("t", group, 0, offset), protocol.Success)
	}
	ask := func(leftOut, compare string) string {
		return e.text(protocol.QueryCorrectionOffset, &protocol.QueryCorrectionOffsetRequest{FilterGroups: leftOut, CompareGroup: compare, Topic: "t"})
	}
	for _, c := range []struct{ leftOut, compare, want string }{
		{"", "g3", `{"correctionOffsets":{"0":1}}`},
		{"g1", "g3", `{"correctionOffsets":{"0":5}}`},
		{"g1", "none", `{"correctionOffsets":{"0":5}}`},
		{"g1", "g1", fmt.Sprintf(`{"correctionOffsets":{"0":%d}}`, int64(math.MaxInt64))},
		{"g1,g2,g3", "g1", `{"correctionOffsets":{}}`},
	} {
		if got := ask(c.leftOut, c.compare); got != c.want {
			t.Errorf("without %q, compared with %q: %s, want %s", c.leftOut, c.compare, got, c.want)
		}
	}
	check := func(when string) {
		for group, want := range map[string]int64{"g1": 1, "g2": 5, "g3": 7} {
			if got, ok := e.committed("t", group, 0, protocol.Some(false)); !ok || got != want {
				t.Errorf("%s: offset of %s is %d %v, want %d", when, group, got, ok, want)
			}
		}
	}
	check("at once")
	e.stop()
	e = start(t, dir, nil)
	check("after a restart")
}

// statistic asks for one; ok is false when there is none, with the text that Apache's
// exporter looks for.
func (p *peer) statistic(name, key string) (data protocol.BrokerStatsData, ok bool) {
	p.t.Helper()
	answer := p.call(protocol.ViewBrokerStatsData, &protocol.ViewBrokerStatsDataRequest{StatsName: name, StatsKey: key}, nil)
	if want := fmt.Sprintf("The stats <%s> <%s> not exist", name, key); answer.ResponseCode() == protocol.SystemError && answer.Remark == want {
		return data, false
	}
	p.want(answer, protocol.Success)
	p.unmarshal(answer, &data)
	return data, true
}

// TestStatistics: what the exporter and the dashboard ask for is counted, by the names and
// keys of Apache's broker.
func TestStatistics(t *testing.T) { simulate(t, testStatistics) }

func testStatistics(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 1)
	names := map[string]string{
		"TOPIC_PUT_NUMS": "t", "TOPIC_PUT_SIZE": "t", "GROUP_GET_NUMS": "t@g", "GROUP_GET_SIZE": "t@g", "SNDBCK_PUT_NUMS": "t@g",
		"BROKER_PUT_NUMS": "DefaultCluster", "BROKER_GET_NUMS": "DefaultCluster", "NO_SUCH_NAME": "t",
	}
	for name, key := range names {
		if got, ok := e.statistic(name, key); ok {
			t.Errorf("%s %s before anything happened: %+v", name, key, got)
		}
	}
	e.sendSome("t", 0, 3)
	e.want(e.sendBatch("t", 0, batchOf(t, "a", "b")), protocol.Success)
	e.send("t", 77, "", "refused")
	e.pull(pullHeader("t", 0, 1, "*", 0))
	for name, want := range map[string]int64{"TOPIC_PUT_NUMS": 5, "GROUP_GET_NUMS": 4, "BROKER_PUT_NUMS": 5, "BROKER_GET_NUMS": 4} {
		got, ok := e.statistic(name, names[name])
		if !ok || got.StatsMinute.Sum != want || got.StatsHour.Sum != want || got.StatsDay.Sum != want || got.StatsMinute.TPS <= 0 {
			t.Errorf("%s: %+v %v, want %d", name, got, ok, want)
		}
	}
	if got, _ := e.statistic("TOPIC_PUT_NUMS", "t"); got.StatsMinute.AvgPt != 1.25 { // 5 messages came with 4 requests
		t.Errorf("messages by request: %v", got.StatsMinute.AvgPt)
	}
	put, _ := e.statistic("TOPIC_PUT_SIZE", "t")
	got, _ := e.statistic("GROUP_GET_SIZE", "t@g")
	if all := e.spool.Stats().MaxOffset; put.StatsDay.Sum != all || got.StatsDay.Sum <= 0 || got.StatsDay.Sum >= all {
		t.Errorf("%d bytes stored and %d read of a log of %d", put.StatsDay.Sum, got.StatsDay.Sum, all)
	}
	failed := e.pull(pullHeader("t", 0, 1, "*", 0)).messages[0]
	e.must(protocol.ConsumerSendMsgBack, &protocol.ConsumerSendMsgBackRequest{Offset: failed.PhysicalOffset, Group: "g", DelayLevel: -1}, nil)
	if got, ok := e.statistic("SNDBCK_PUT_NUMS", "t@g"); !ok || got.StatsDay.Sum != 1 {
		t.Errorf("messages sent back: %+v %v, want 1", got, ok)
	}
}
