package broker

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// TestDeletedTopicStaysDeleted (faults F27 and F28): neither a restart nor a
// crash brings it back, and a topic made again under the name begins at 0 with
// no messages and no offsets of the old one.
func TestDeletedTopicStaysDeleted(t *testing.T) {
	fixture.Slow(t)
	restartAndCrash(t, testDeletedTopicStaysDeleted)
}

func testDeletedTopicStaysDeleted(t *testing.T, crash bool) {
	dir := t.TempDir()
	e := start(t, dir, nil)
	e.createTopic("gone", 2)
	e.createTopic("kept", 1)
	e.createGroup("g")
	for range 5 {
		e.mustSend("gone", 0, "", "old")
		e.mustSend("kept", 0, "", "kept")
	}
	e.want(e.commit("gone", "g", 0, 4), protocol.Success)
	e.want(e.commit("kept", "g", 0, 3), protocol.Success)
	e.must(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "gone"}, nil)
	if crash {
		dir = e.crashCopy(t)
	}
	checkGone(t, e)
	e.stop()
	again := start(t, dir, nil)
	checkGone(t, again)
	again.createTopic("gone", 2)
	if got, ok := again.committed("gone", "g", 0, protocol.Some(false)); ok {
		t.Errorf("the new topic has the old offset %d", got)
	}
	for _, code := range []protocol.RequestCode{protocol.GetMinOffset, protocol.GetMaxOffset} {
		if got := again.offset(code, "gone", 0); got != 0 {
			t.Errorf("%s of the new topic is %d", code, got)
		}
	}
	if sent := again.mustSend("gone", 0, "", "new"); sent.QueueOffset != 0 {
		t.Errorf("the first message has offset %d", sent.QueueOffset)
	}
	if got := bodies(again.pullAll("gone", 0, 0)); !slices.Equal(got, []string{"new"}) {
		t.Errorf("the new topic holds %q", got)
	}
	again.stop()
	if got := bodies(start(t, dir, nil).pullAll("gone", 0, 0)); !slices.Equal(got, []string{"new"}) {
		t.Errorf("after another restart it holds %q", got)
	}
}

// checkGone says that nothing of topic "gone" is left, and all of "kept".
func checkGone(t *testing.T, e *engine) {
	t.Helper()
	e.want(e.call(protocol.GetTopicConfig, &protocol.TopicRequest{Topic: "gone"}, nil), protocol.TopicNotExist)
	e.want(e.call(protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: "gone"}, nil), protocol.TopicNotExist)
	if got := e.pull(pullHeader("gone", 0, 0, "*", 0)); got.code != protocol.TopicNotExist {
		t.Errorf("pull of the deleted topic: code %d", got.code)
	}
	var table protocol.TopicConfigSerializeWrapper
	e.unmarshal(e.must(protocol.GetAllTopicConfig, nil, nil), &table)
	if _, ok := table.TopicConfigTable["gone"]; ok {
		t.Error("the deleted topic is in the table")
	}
	text, err := os.ReadFile(filepath.Join(e.dir, "config", "consumerOffset.json"))
	if err != nil || strings.Contains(string(text), "gone@") {
		t.Errorf("the offset file: %s (%v)", text, err)
	}
	if _, err := os.Stat(filepath.Join(e.dir, "consumequeue", "gone")); !os.IsNotExist(err) {
		t.Errorf("the queue files are there: %v", err)
	}
	if got := len(e.pullAll("kept", 0, 0)); got != 5 {
		t.Errorf("the other topic holds %d messages, want 5", got)
	}
	if got, ok := e.committed("kept", "g", 0, protocol.Some(false)); ok && got != 3 {
		t.Errorf("the other topic's offset is %d, want 3", got)
	}
}

// TestDeletedGroupForgetsItsOffsets (fault F28): when asked to.
func TestDeletedGroupForgetsItsOffsets(t *testing.T) { simulate(t, testDeletedGroupForgetsItsOffsets) }

func testDeletedGroupForgetsItsOffsets(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 1)
	e.sendSome("t", 0, 5)
	for _, clean := range []bool{false, true} {
		e.createGroup("g")
		e.createGroup("other")
		e.want(e.commit("t", "g", 0, 4), protocol.Success)
		e.want(e.commit("t", "other", 0, 5), protocol.Success)
		e.must(protocol.DeleteSubscriptionGroup, &protocol.DeleteSubscriptionGroupRequest{GroupName: "g", CleanOffset: clean}, nil)
		e.want(e.call(protocol.GetSubscriptionGroupConfig, &protocol.GetSubscriptionGroupConfigRequest{Group: "g"}, nil), protocol.SubscriptionGroupNotExist)
		if _, ok := e.committed("t", "g", 0, protocol.Some(false)); ok == clean {
			t.Errorf("clean %v: offset is there %v", clean, ok)
		}
		if got, ok := e.committed("t", "other", 0, protocol.Some(false)); !ok || got != 5 {
			t.Errorf("clean %v: the other group's offset is %d %v", clean, got, ok)
		}
	}
	e.want(e.commit("t", "g", 0, 4), protocol.SubscriptionGroupNotExist)
}

// TestTopicSettings: what is created is listed, changes move the version, and
// what already is as asked does not.
func TestTopicSettings(t *testing.T) { simulate(t, testTopicSettings) }

func testTopicSettings(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	list := func() protocol.TopicConfigSerializeWrapper {
		var table protocol.TopicConfigSerializeWrapper
		answer := e.must(protocol.GetAllTopicConfig, &protocol.GetAllTopicConfigRequest{TopicSeq: protocol.Some[int32](0)}, nil)
		e.unmarshal(answer, &table)
		var h protocol.GetAllTopicConfigResponse
		e.decode(answer, &h)
		if int(h.TotalTopicNum.Or(-1)) != len(table.TopicConfigTable) {
			t.Errorf("total is %v, the table has %d", h.TotalTopicNum, len(table.TopicConfigTable))
		}
		return table
	}
	h := topicHeader("t", 3)
	h.Attributes = "+message.type=FIFO"
	e.must(protocol.UpdateAndCreateTopic, h, nil)
	first := list()
	if got := first.TopicConfigTable["t"]; got.ReadQueueNums != 3 || got.Attributes["message.type"] != "FIFO" {
		t.Errorf("listed as %+v", got)
	}
	var config protocol.TopicConfig
	e.unmarshal(e.must(protocol.GetTopicConfig, &protocol.TopicRequest{Topic: "t"}, nil), &config)
	if config.Attributes["message.type"] != "FIFO" || config.TopicName != "t" {
		t.Errorf("asked for alone: %+v", config)
	}
	e.must(protocol.UpdateAndCreateTopic, topicHeader("t", 3), nil)
	if same := list(); same.DataVersion != first.DataVersion {
		t.Errorf("version %+v became %+v though nothing changed", first.DataVersion, same.DataVersion)
	}
	e.must(protocol.UpdateAndCreateTopic, topicHeader("t", 4), nil)
	if next := list(); next.DataVersion.Compare(first.DataVersion) <= 0 || next.TopicConfigTable["t"].ReadQueueNums != 4 {
		t.Errorf("version %+v became %+v, topic %+v", first.DataVersion, next.DataVersion, next.TopicConfigTable["t"])
	}
	for name, change := range map[string]func(h *protocol.CreateTopicRequest){
		"no queues":       func(h *protocol.CreateTopicRequest) { h.ReadQueueNums = 0 },
		"many queues":     func(h *protocol.CreateTopicRequest) { h.WriteQueueNums = 1 << 20 },
		"no perm":         func(h *protocol.CreateTopicRequest) { h.Perm = 0 },
		"filter type":     func(h *protocol.CreateTopicRequest) { h.TopicFilterType = "SOME_TAG" },
		"attribute":       func(h *protocol.CreateTopicRequest) { h.Attributes = "+color=red" },
		"attribute value": func(h *protocol.CreateTopicRequest) { h.Attributes = "+message.type=RED" },
		"compaction":      func(h *protocol.CreateTopicRequest) { h.Attributes = "+cleanup.policy=COMPACTION" },
		"lite topics":     func(h *protocol.CreateTopicRequest) { h.Attributes = "+message.type=LITE" },
		"batch queues":    func(h *protocol.CreateTopicRequest) { h.Attributes = "+queue.type=BatchCQ" },
	} {
		h := topicHeader("bad", 1)
		change(h)
		if got := e.call(protocol.UpdateAndCreateTopic, h, nil); got.ResponseCode() != protocol.InvalidParameter {
			t.Errorf("%s: code is %d %q", name, got.Code, got.Remark)
		}
	}
	// Apache's clients and tools want routes to these before anything else.
	for _, name := range []string{"DefaultCluster", "broker-a", "TBW102"} {
		if _, ok := first.TopicConfigTable[name]; !ok {
			t.Errorf("topic %s is not there from the start", name)
		}
	}
	var system protocol.TopicList
	e.unmarshal(e.must(protocol.GetSystemTopicListFromBroker, nil, nil), &system)
	if !slices.Contains(system.TopicList, "TBW102") || slices.Contains(system.TopicList, "t") || system.BrokerAddr != e.addr {
		t.Errorf("system topics: %+v", system)
	}
}

// TestGroupSettings: 200, 201 and 352 agree.
func TestGroupSettings(t *testing.T) { simulate(t, testGroupSettings) }

func testGroupSettings(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	config := protocol.NewSubscriptionGroupConfig("g")
	config.RetryMaxTimes, config.ConsumeMessageOrderly = 3, true
	body, err := protocol.Marshal(config)
	if err != nil {
		t.Fatal(err)
	}
	e.must(protocol.UpdateAndCreateSubscriptionGroup, nil, body)
	// Keys that are absent have Apache's defaults.
	e.must(protocol.UpdateAndCreateSubscriptionGroup, nil, []byte(`{"groupName":"h"}`))
	answer := e.must(protocol.GetAllSubscriptionGroupConfig, nil, nil)
	var table protocol.SubscriptionGroupWrapper
	e.unmarshal(answer, &table)
	var total protocol.GetAllSubscriptionGroupResponse
	e.decode(answer, &total)
	if int(total.TotalGroupNum.Or(-1)) != len(table.SubscriptionGroupTable) {
		t.Errorf("total is %v, the table has %d", total.TotalGroupNum, len(table.SubscriptionGroupTable))
	}
	for name, want := range map[string]int32{"g": 3, "h": 16} {
		var alone protocol.SubscriptionGroupConfig
		e.unmarshal(e.must(protocol.GetSubscriptionGroupConfig, &protocol.GetSubscriptionGroupConfigRequest{Group: name}, nil), &alone)
		listed := table.SubscriptionGroupTable[name]
		if alone.RetryMaxTimes != want || listed.RetryMaxTimes != want || !alone.ConsumeEnable || alone.GroupName != name {
			t.Errorf("%s: alone %+v, listed %+v", name, alone, listed)
		}
	}
	e.want(e.call(protocol.UpdateAndCreateSubscriptionGroup, nil, []byte("not JSON")), protocol.InvalidParameter)
	e.want(e.call(protocol.UpdateAndCreateSubscriptionGroup, nil, nil), protocol.InvalidParameter)
}

// Wherever in a deletion the power goes, no group begins a new topic of the name in the
// middle.
func TestNewTopicIsReadFromItsFirstMessage(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testNewTopicIsReadFromItsFirstMessage)
}

func testNewTopicIsReadFromItsFirstMessage(t *testing.T) {
	dir := t.TempDir()
	disk, onDisk := faultyDisk(t, dir)
	e := start(t, dir, onDisk)
	e.createTopic("gone", 1)
	e.createGroup("g")
	for range 5 {
		e.mustSend("gone", 0, "", "old")
	}
	e.want(e.commit("gone", "g", 0, 4), protocol.Success)
	if err := e.broker.offsets.Save(); err != nil {
		t.Fatal(err)
	}
	rng := rand.New(rand.NewPCG(1, 1))
	var deleted atomic.Int64 // the broker's own goroutines come by the hook too
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind != faultfs.Rename && op.Kind != faultfs.SyncDir {
			return nil
		}
		left := filepath.Join(t.TempDir(), "cut")
		if err := disk.Crash(rng, left); err != nil {
			t.Error(err)
			return nil
		}
		again := start(t, left, nil)
		defer again.stop()
		again.createTopic("gone", 1)
		if again.offset(protocol.GetMaxOffset, "gone", 0) > 0 {
			return nil
		}
		deleted.Add(1)
		if at, ok := again.committed("gone", "g", 0, protocol.Some(false)); ok {
			t.Errorf("cut before %s of %s: the group begins at %d", op.Kind, filepath.Base(op.Name), at)
		}
		return nil
	})
	e.must(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "gone"}, nil)
	disk.SetHook(nil)
	e.stop() // no cut is under way any more
	if deleted.Load() == 0 {
		t.Error("no cut left a deleted topic")
	}
}

// TestDeletedTopicLeavesNothing (fault F28): with a topic go the offsets of all groups, what
// was counted, who was kept from it, resets that wait, and the topics where groups that pop
// have its retries. The broker's own topics stay.
func TestDeletedTopicLeavesNothing(t *testing.T) { simulate(t, testDeletedTopicLeavesNothing) }

func testDeletedTopicLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	e := start(t, dir, nil)
	system := e.text(protocol.GetSystemTopicListFromBroker, nil)
	fill := func() {
		e.createTopic("dead-topic", 1)
		e.sendSome("dead-topic", 0, 3)
		for _, group := range []string{"g", "h"} {
			e.createGroup(group)
			h := pullHeader("dead-topic", 0, 0, "*", 0)
			h.ConsumerGroup = []byte(group)
			e.pull(h)
			e.want(e.commit("dead-topic", group, 0, 3), protocol.Success)
		}
	}
	fill()
	e.must(protocol.InvokeBrokerToResetOffset, toOffset("h", "dead-topic", 0, 1), nil)
	e.must(protocol.UpdateAndGetGroupForbidden, &protocol.UpdateGroupForbiddenRequest{Group: "g", Topic: "dead-topic", Readable: protocol.Some(false)}, nil)
	e.createGroup("h_dead-topic")
	for _, name := range []string{"%RETRY%g_dead-topic", "%RETRY%g+dead-topic", "%RETRY%h_dead-topic"} {
		if _, err := e.broker.topics.Ensure(topics.ReadWrite(name, 1)); err != nil {
			t.Fatal(err)
		}
	}
	e.must(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "dead-topic"}, nil)
	for path, text := range configFiles(t, dir) {
		text = strings.ReplaceAll(text, "h_dead-topic", "") // a group, and its own retry topic
		if !strings.Contains(path, ".json.") && strings.Contains(text, "dead-topic") {
			t.Errorf("%s has it still: %s", path, text)
		}
	}
	if _, ok := e.broker.topics.Get("%RETRY%h_dead-topic"); !ok {
		t.Error("the retry topic of another group is gone")
	}
	for name, key := range map[string]string{"TOPIC_PUT_NUMS": "dead-topic", "GROUP_GET_NUMS": "dead-topic@g"} {
		if got, ok := e.statistic(name, key); ok {
			t.Errorf("%s: %+v", name, got)
		}
	}
	if got := e.text(protocol.GetSystemTopicListFromBroker, nil); got != system {
		t.Errorf("system topics were %s, are %s", system, got)
	}
	// A topic of that name begins anew, and is counted, also what comes over old connections.
	fill()
	if got, _ := e.statistic("TOPIC_PUT_NUMS", "dead-topic"); got.StatsDay.Sum != 3 {
		t.Errorf("of the new topic's 3 messages %d are counted", got.StatsDay.Sum)
	}
	if lag := e.lag(&protocol.GetConsumeStatsRequest{ConsumerGroup: "h", Topic: "dead-topic"}); !strings.Contains(fmt.Sprint(lag.OffsetTable), "{3 3 ") {
		t.Errorf("lag in the new topic: %v", lag.OffsetTable)
	}
}

// TestDeletedGroupLeavesNothing (fault F28): a group that is deleted with its offsets begins
// as a new one.
func TestDeletedGroupLeavesNothing(t *testing.T) { simulate(t, testDeletedGroupLeavesNothing) }

func testDeletedGroupLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	e := start(t, dir, nil)
	e.createTopic("t", 1)
	e.sendSome("t", 0, 3)
	h := pullHeader("t", 0, 0, "*", 0)
	h.ConsumerGroup = []byte("dead-group")
	e.pull(h)
	e.want(e.commit("t", "dead-group", 0, 3), protocol.Success)
	e.must(protocol.InvokeBrokerToResetOffset, toOffset("dead-group", "t", 0, 1), nil)
	e.must(protocol.UpdateAndGetGroupForbidden, &protocol.UpdateGroupForbiddenRequest{Group: "dead-group", Topic: "t", Readable: protocol.Some(false)}, nil)
	e.must(protocol.DeleteSubscriptionGroup, &protocol.DeleteSubscriptionGroupRequest{GroupName: "dead-group", CleanOffset: true}, nil)
	for path, text := range configFiles(t, dir) {
		if !strings.Contains(path, ".json.") && strings.Contains(text, "dead-group") {
			t.Errorf("%s has it still: %s", path, text)
		}
	}
	if got, ok := e.statistic("GROUP_GET_NUMS", "t@dead-group"); ok {
		t.Errorf("counted: %+v", got)
	}
	if got := e.pull(h); got.code != protocol.Success || len(got.messages) != 3 {
		t.Errorf("a new group of the name: %s, %d messages", got.code, len(got.messages))
	}
}
