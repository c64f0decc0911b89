package broker

import (
	"fmt"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

func inOrder(names []string) []string {
	slices.Sort(names)
	return names
}

// TestWhoReadsWhat: a topic's readers are the groups that subscribe to it now and those
// that have read it; a group's topics are what it has read.
func TestWhoReadsWhat(t *testing.T) { simulate(t, testWhoReadsWhat) }

func testWhoReadsWhat(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 1)
	e.createGroup("was")
	e.want(e.commit("t", "was", 0, 0), protocol.Success)
	e.heartbeat("c", "is", subscription("t", "a || b"))
	for _, c := range []struct {
		code protocol.RequestCode
		h    protocol.Header
		want string
	}{
		{protocol.QueryTopicConsumeByWho, &protocol.TopicRequest{Topic: "t"}, `{"groupList":["is","was"]}`},
		{protocol.QueryTopicConsumeByWho, &protocol.TopicRequest{Topic: "none"}, `{"groupList":[]}`},
		{protocol.QueryTopicsByConsumer, &protocol.QueryTopicsByConsumerRequest{Group: "was"},
			fmt.Sprintf(`{"brokerAddr":"%s","topicList":["t"]}`, e.broker.Advertised())},
		{protocol.QuerySubscriptionByConsumer, &protocol.GroupTopicRequest{Group: "is", Topic: "t"},
			`{"group":"is","subscriptionData":{"classFilterMode":false,"codeSet":[],"expressionType":"TAG","subString":"a || b","subVersion":1,"tagsSet":[],"topic":"t"},"topic":"t"}`},
		{protocol.QuerySubscriptionByConsumer, &protocol.GroupTopicRequest{Group: "was", Topic: "t"}, `{"group":"was","topic":"t"}`},
	} {
		if got := e.text(c.code, c.h); got != c.want {
			t.Errorf("%s %+v:\n got %s\nwant %s", c.code, c.h, got, c.want)
		}
	}
}

// TestForbiddenGroup: an operator keeps a group from a topic and lets it read again; asking
// how it is changes nothing, and a restart neither.
func TestForbiddenGroup(t *testing.T) { simulate(t, testForbiddenGroup) }

func testForbiddenGroup(t *testing.T) {
	dir := t.TempDir()
	e := start(t, dir, nil)
	e.createTopic("t", 1)
	e.sendSome("t", 0, 1)
	ask := func(readable protocol.Opt[bool]) string {
		t.Helper()
		return e.text(protocol.UpdateAndGetGroupForbidden, &protocol.UpdateGroupForbiddenRequest{Group: "g", Topic: "t", Readable: readable})
	}
	read := func() protocol.ResponseCode { return e.pull(pullHeader("t", 0, 0, "*", 0)).code }
	const yes, no = `{"group":"g","readable":true,"topic":"t"}`, `{"group":"g","readable":false,"topic":"t"}`
	if got := ask(protocol.Opt[bool]{}); got != yes || read() != protocol.Success {
		t.Errorf("at first: %s", got)
	}
	if got := ask(protocol.Some(false)); got != no || read() != protocol.NoPermission {
		t.Errorf("forbidden: %s", got)
	}
	e.stop()
	e = start(t, dir, nil)
	if got := ask(protocol.Opt[bool]{}); got != no || read() != protocol.NoPermission {
		t.Errorf("after a restart: %s", got)
	}
	if got := ask(protocol.Some(true)); got != yes || read() != protocol.Success {
		t.Errorf("allowed again: %s", got)
	}
}

// TestConsumeQueueEntries: 321 shows where records are and the codes of their tags.
func TestConsumeQueueEntries(t *testing.T) { simulate(t, testConsumeQueueEntries) }

func testConsumeQueueEntries(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 2)
	e.mustSend("t", 0, "TAGS\x01a\x02", "x")
	e.mustSend("t", 0, "TAGS\x01b\x02", "y")
	first := e.pull(pullHeader("t", 0, 0, "*", 0)).messages[0]
	ask := func(queue int32, index int64, count int32, group string) *protocol.Command {
		return e.call(protocol.QueryConsumeQueue, &protocol.QueryConsumeQueueRequest{Topic: "t", QueueID: queue, Index: index, Count: count, ConsumerGroup: group}, nil)
	}
	var got protocol.ConsumeQueueBody
	answer := ask(0, 0, 1, "g")
	e.want(answer, protocol.Success)
	e.unmarshal(answer, &got)
	if len(got.QueueData) != 1 || got.MinQueueIndex != 0 || got.MaxQueueIndex != 2 || got.FilterData != "g@t is not online!" {
		t.Fatalf("answer %s", answer.Body)
	}
	if one := got.QueueData[0]; one.PhysicOffset != first.PhysicalOffset || one.PhysicSize <= 0 || one.TagsCode != message.TagHash([]byte("a")) {
		t.Errorf("entry %+v of a message at %d", one, first.PhysicalOffset)
	}
	for _, c := range []struct {
		index int64
		count int32
		want  int
	}{{0, 10, 2}, {1, 10, 1}, {2, 10, 0}, {-5, 1, 1}, {0, -1, 0}, {1 << 62, 10, 0}, {0, 1 << 30, 2}} {
		var got protocol.ConsumeQueueBody
		e.unmarshal(ask(0, c.index, c.count, ""), &got)
		if len(got.QueueData) != c.want {
			t.Errorf("from %d on %d: %d entries, want %d", c.index, c.count, len(got.QueueData), c.want)
		}
	}
	if answer := ask(1, 0, 1, ""); answer.ResponseCode() != protocol.SystemError || answer.Remark != "1@t is not exist!" {
		t.Errorf("empty queue: %d %q", answer.Code, answer.Remark)
	}
}

// TestSeveralTopicsAndGroupsAtOnce: lists are taken whole or not at all.
func TestSeveralTopicsAndGroupsAtOnce(t *testing.T) { simulate(t, testSeveralTopicsAndGroupsAtOnce) }

func testSeveralTopicsAndGroupsAtOnce(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	topics := func(names ...string) *protocol.Command {
		var list protocol.TopicConfigList
		for _, name := range names {
			list.TopicConfigList = append(list.TopicConfigList, topicConfig(name))
		}
		return e.callJSON(protocol.UpdateAndCreateTopicList, list)
	}
	e.want(topics("a", "b"), protocol.Success)
	e.want(topics("c", message.TopicSchedule), protocol.InvalidParameter)
	for name, want := range map[string]bool{"a": true, "b": true, "c": false} {
		if _, ok := e.broker.Topics().Get(name); ok != want {
			t.Errorf("topic %s: there %v, want %v", name, ok, want)
		}
	}
	// As Java's admin client sends it: what a group does not say is as by default.
	e.must(protocol.UpdateAndCreateSubscriptionGroupList, nil, []byte(`{"groupConfigList":[{"groupName":"g1","retryMaxTimes":3},{"groupName":"g2"}]}`))
	for name, want := range map[string]int32{"g1": 3, "g2": 16} {
		if g, ok := e.broker.groups.Get(name); !ok || g.RetryMaxTimes != want || !g.ConsumeEnable {
			t.Errorf("group %s: %+v", name, g)
		}
	}
	e.want(e.call(protocol.UpdateAndCreateSubscriptionGroupList, nil, []byte(`{"groupConfigList":[{"groupName":"g3"},{"groupName":"a/b"}]}`)), protocol.InvalidParameter)
	if _, ok := e.broker.groups.Get("g3"); ok {
		t.Error("a group of a refused list is there")
	}
}
