package broker

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// illegalNames would leave the store's directory, or are none at all.
var illegalNames = []string{
	"", " ", ".", "..", "../x", "../../../fuzz", "/etc/x", "a/b", `a\b`, "a\x00b", "a b", "a.b", "a+b", "a:b", "a\nb", "тема", "\xff",
	"%RETRY%../x", "%DLQ%a/b", strings.Repeat("n", 128), strings.Repeat("n", 4000), "%RETRY%" + strings.Repeat("n", 250),
}

// entry is a way for a name into the broker.
type entry struct {
	code protocol.RequestCode
	ask  func(p *peer, name string) *protocol.Command
}

// topicEntries and groupEntries are all requests that name a topic or a group.
var (
	topicEntries = map[string]entry{
		"send V1": {protocol.SendMessage, func(p *peer, name string) *protocol.Command {
			h := protocol.SendMessageRequest(*sendHeader(name, 0, ""))
			return p.call(protocol.SendMessage, &h, []byte("x"))
		}},
		"send V2": {protocol.SendMessageV2, func(p *peer, name string) *protocol.Command { return p.send(name, 0, "", "x") }},
		"send batch": {protocol.SendBatchMessage, func(p *peer, name string) *protocol.Command {
			return p.sendBatch(name, 0, batchOf(p.t, "x"))
		}},
		"template": {protocol.SendMessageV2, func(p *peer, name string) *protocol.Command {
			h := sendHeader("made-from-template", 0, "")
			h.DefaultTopic = []byte(name)
			return p.call(protocol.SendMessageV2, h, []byte("x"))
		}},
		"open landing": look(protocol.OpenLanding, func(name string) protocol.Header { return new(landingTo(name)) }),
		"land": look(protocol.LandMessages, func(name string) protocol.Header {
			return &protocol.LandMessagesRequest{OpenLandingRequest: landingTo(name)}
		}),
		"put": {protocol.PutMessages, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.PutMessages, &protocol.PutMessagesRequest{Topic: name}, putRecords(p.t, 0))
		}},
		"tally": look(protocol.TallyLanded, func(name string) protocol.Header {
			return &protocol.TallyLandedRequest{OpenLandingRequest: landingTo(name)}
		}),
		"reply V1": {protocol.SendReplyMessage, func(p *peer, name string) *protocol.Command {
			h := protocol.SendMessageRequest(*sendHeader(name, 0, ""))
			return p.call(protocol.SendReplyMessage, &h, []byte("x"))
		}},
		"reply V2": {protocol.SendReplyMessageV2, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.SendReplyMessageV2, sendHeader(name, 0, ""), []byte("x"))
		}},
		"create": {protocol.UpdateAndCreateTopic, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.UpdateAndCreateTopic, topicHeader(name, 1), nil)
		}},
		"create static": {protocol.UpdateAndCreateStaticTopic, func(p *peer, name string) *protocol.Command {
			body, err := protocol.Marshal(protocol.TopicQueueMappingDetail{Topic: name, BrokerName: "broker-a", Scope: protocol.GlobalScope, TotalQueues: 1})
			noError(p.t, err)
			return p.call(protocol.UpdateAndCreateStaticTopic, topicHeader(name, 1), body)
		}},
		"create several": {protocol.UpdateAndCreateTopicList, func(p *peer, name string) *protocol.Command {
			return p.callJSON(protocol.UpdateAndCreateTopicList, protocol.TopicConfigList{TopicConfigList: []protocol.TopicConfig{topicConfig("fine"), topicConfig(name)}})
		}},
		"reset": look(protocol.InvokeBrokerToResetOffset, func(name string) protocol.Header { return &protocol.ResetOffsetRequest{Group: "good", Topic: name} }),
		"forbid": look(protocol.UpdateAndGetGroupForbidden, func(name string) protocol.Header {
			return &protocol.UpdateGroupForbiddenRequest{Group: "good", Topic: name, Readable: protocol.Some(false)}
		}),
		"delete": {protocol.DeleteTopicInBroker, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: name}, nil)
		}},
		"config": {protocol.GetTopicConfig, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.GetTopicConfig, &protocol.TopicRequest{Topic: name}, nil)
		}},
		"pull":      pullEntry(protocol.PullMessage),
		"lite pull": pullEntry(protocol.LitePullMessage),
		"read":      pullEntry(protocol.ReadMessages),
		"commit":    {protocol.UpdateConsumerOffset, func(p *peer, name string) *protocol.Command { return p.commit(name, "good", 0, 1) }},
		"committed": {protocol.QueryConsumerOffset, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.QueryConsumerOffset, &protocol.QueryConsumerOffsetRequest{ConsumerGroup: "good", Topic: name}, nil)
		}},
		"last": {protocol.GetMaxOffset, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: name}, nil)
		}},
		"first": {protocol.GetMinOffset, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.GetMinOffset, &protocol.GetMinOffsetRequest{Topic: name}, nil)
		}},
		"by time": {protocol.SearchOffsetByTimestamp, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.SearchOffsetByTimestamp, &protocol.SearchOffsetRequest{Topic: name}, nil)
		}},
		"by key": {protocol.QueryMessage, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.QueryMessage, &protocol.QueryMessageRequest{Topic: name, Key: "k", MaxNum: 1}, nil)
		}},
		"check again": {protocol.ResumeCheckHalfMessage, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.ResumeCheckHalfMessage, &protocol.ResumeCheckHalfMessageRequest{Topic: name, MsgID: strings.Repeat("0", 32)}, nil)
		}},
		"recall": {protocol.RecallMessage, func(p *peer, name string) *protocol.Command {
			h := message.RecallHandle{Topic: name, Broker: "broker-a", Time: 1, UniqueKey: "k"}
			return p.call(protocol.RecallMessage, &protocol.RecallMessageRequest{Topic: name, RecallHandle: string(h.AppendTo(nil))}, nil)
		}},
		"earliest": {protocol.GetEarliestMsgStoreTime, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.GetEarliestMsgStoreTime, &protocol.GetEarliestMsgStoreTimeRequest{Topic: name}, nil)
		}},
	}
	groupEntries = map[string]entry{
		"end transaction": {protocol.EndTransaction, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.EndTransaction, &protocol.EndTransactionRequest{ProducerGroup: []byte(name), CommitOrRollback: 8}, nil)
		}},
		"create": {protocol.UpdateAndCreateSubscriptionGroup, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.UpdateAndCreateSubscriptionGroup, nil, groupBody(p.t, name))
		}},
		"create several": {protocol.UpdateAndCreateSubscriptionGroupList, func(p *peer, name string) *protocol.Command {
			return p.callJSON(protocol.UpdateAndCreateSubscriptionGroupList, protocol.SubscriptionGroupList{GroupConfigList: []protocol.SubscriptionGroupConfig{
				protocol.NewSubscriptionGroupConfig("fine"), protocol.NewSubscriptionGroupConfig(name),
			}})
		}},
		"reset": look(protocol.InvokeBrokerToResetOffset, func(name string) protocol.Header { return &protocol.ResetOffsetRequest{Group: name, Topic: "good"} }),
		"forbid": look(protocol.UpdateAndGetGroupForbidden, func(name string) protocol.Header {
			return &protocol.UpdateGroupForbiddenRequest{Group: name, Topic: "good", Readable: protocol.Some(false)}
		}),
		"clone to": look(protocol.CloneGroupOffset, func(name string) protocol.Header {
			return &protocol.CloneGroupOffsetRequest{SrcGroup: "good", DestGroup: name, Offline: true}
		}),
		"delete": {protocol.DeleteSubscriptionGroup, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.DeleteSubscriptionGroup, &protocol.DeleteSubscriptionGroupRequest{GroupName: name, CleanOffset: true}, nil)
		}},
		"config": {protocol.GetSubscriptionGroupConfig, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.GetSubscriptionGroupConfig, &protocol.GetSubscriptionGroupConfigRequest{Group: name}, nil)
		}},
		"pull": {protocol.PullMessage, func(p *peer, name string) *protocol.Command {
			h := pullHeader("good", 0, 0, "*", 0)
			h.ConsumerGroup = []byte(name)
			return p.call(protocol.PullMessage, h, nil)
		}},
		"commit": {protocol.UpdateConsumerOffset, func(p *peer, name string) *protocol.Command { return p.commit("good", name, 0, 1) }},
		"members": {protocol.GetConsumerListByGroup, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.GetConsumerListByGroup, &protocol.GetConsumerListByGroupRequest{ConsumerGroup: name}, nil)
		}},
		"consumers": {protocol.GetConsumerConnectionList, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.GetConsumerConnectionList, &protocol.ConsumerGroupRequest{ConsumerGroup: name}, nil)
		}},
		"producers": {protocol.GetProducerConnectionList, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.GetProducerConnectionList, &protocol.ProducerGroupRequest{ProducerGroup: name}, nil)
		}},
		"running info": {protocol.GetConsumerRunningInfo, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.GetConsumerRunningInfo, &protocol.GetConsumerRunningInfoRequest{ConsumerGroup: name, ClientID: "c"}, nil)
		}},
		"consume directly": {protocol.ConsumeMessageDirectly, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.ConsumeMessageDirectly, &protocol.ConsumeMessageDirectlyRequest{ConsumerGroup: name, ClientID: "c"}, nil)
		}},
		"consumer status": {protocol.InvokeBrokerToGetConsumerStatus, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.InvokeBrokerToGetConsumerStatus, &protocol.GetConsumerStatusRequest{Topic: "good", Group: name}, nil)
		}},
		"send back": {protocol.ConsumerSendMsgBack, func(p *peer, name string) *protocol.Command {
			return p.sendBack(name, &message.Message{Topic: "good"}, nil)
		}},
		"lock": {protocol.LockBatchMQ, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.LockBatchMQ, nil, lockBody(p.t, name, "c", 0))
		}},
		"unlock": {protocol.UnlockBatchMQ, func(p *peer, name string) *protocol.Command {
			return p.call(protocol.UnlockBatchMQ, nil, lockBody(p.t, name, "c", 0))
		}},
		"consumer heartbeat": {protocol.Heartbeat, func(p *peer, name string) *protocol.Command {
			return p.beat(protocol.HeartbeatData{ClientID: "c", ConsumerDataSet: []protocol.ConsumerData{{GroupName: name}}})
		}},
		"reader": {protocol.AnnounceReader, func(p *peer, name string) *protocol.Command {
			body, _ := protocol.Marshal(&protocol.HeartbeatData{ClientID: "c", ConsumerDataSet: []protocol.ConsumerData{{GroupName: name}}})
			return p.call(protocol.AnnounceReader, nil, body)
		}},
		"producer heartbeat": {protocol.Heartbeat, func(p *peer, name string) *protocol.Command {
			return p.beat(protocol.HeartbeatData{ClientID: "c", ProducerDataSet: []protocol.ProducerData{{GroupName: name}}})
		}},
	}
)

func pullEntry(code protocol.RequestCode) entry {
	return entry{code, func(p *peer, name string) *protocol.Command {
		h := pullHeader(name, 0, 0, "*", 0)
		h.ConsumerGroup = []byte("good")
		return p.call(code, h, nil)
	}}
}

// refusals are the codes that a name may be refused with.
var refusals = []protocol.ResponseCode{
	protocol.SystemError, protocol.MessageIllegal, protocol.NoPermission, protocol.TopicNotExist,
	protocol.InvalidParameter, protocol.SubscriptionGroupNotExist, protocol.QueryNotFound, protocol.ConsumerNotOnline,
}

// TestIllegalNamesAreRefusedEverywhere (fault F59): no request takes a name that
// is no topic or group, and none makes a file or directory of it.
func TestIllegalNamesAreRefusedEverywhere(t *testing.T) {
	simulate(t, testIllegalNamesAreRefusedEverywhere)
}

func testIllegalNamesAreRefusedEverywhere(t *testing.T) {
	outside := t.TempDir()
	dir := filepath.Join(outside, "a", "b", "store")
	e := start(t, dir, nil)
	e.createTopic("good", 1)
	e.createGroup("good")
	before := tree(t, outside)
	config := configFiles(t, dir)
	groups := append(slices.Clone(illegalNames), strings.Repeat("n", 121))
	for _, c := range []struct {
		kind    string
		entries map[string]entry
		names   []string
	}{{"topic", topicEntries, illegalNames}, {"group", groupEntries, groups}} {
		for what, entry := range c.entries {
			for _, name := range c.names {
				if answer := entry.ask(e.peer, name); !slices.Contains(refusals, answer.ResponseCode()) {
					t.Errorf("%s %s %.40q: code %d %q", c.kind, what, name, answer.Code, answer.Remark)
				}
			}
		}
	}
	for what, entry := range lookEntries {
		for _, name := range illegalNames {
			if answer := entry.ask(e.peer, name); !slices.Contains(refusals, answer.ResponseCode()) && answer.ResponseCode() != protocol.Success {
				t.Errorf("%s %.40q: code %d %q", what, name, answer.Code, answer.Remark)
			}
		}
	}
	if after := tree(t, outside); !slices.Equal(before, after) {
		t.Errorf("files before %q, after %q", before, after)
	}
	for path, text := range configFiles(t, dir) {
		if config[path] != text {
			t.Errorf("%s has changed", path)
		}
	}
}

// TestEveryNamedRequestIsCovered keeps the two lists above complete.
func TestEveryNamedRequestIsCovered(t *testing.T) {
	nameless := []protocol.RequestCode{
		protocol.UnregisterClient, protocol.GetAllTopicConfig, protocol.GetSystemTopicListFromBroker,
		protocol.GetAllSubscriptionGroupConfig, protocol.GetBrokerRuntimeInfo, protocol.GetBrokerConfig,
		protocol.ViewMessageByID, protocol.GetAllDelayOffset, protocol.GetTimerCheckPoint, protocol.GetTimerMetrics,
		protocol.CheckClientConfig, // it has names, and nothing looks at them
		protocol.ViewMessageByID, protocol.GetBrokerConsumeStats, protocol.GetAllConsumerOffset, protocol.GetAllProducerInfo, protocol.UpdateBrokerConfig,
		protocol.GetAllMessageRequestMode, protocol.PopRollback, protocol.CleanExpiredConsumeQueue, protocol.DeleteExpiredCommitLog, protocol.CleanUnusedTopic,
		protocol.ReportEdge, protocol.ListEdges, protocol.ForgetEdge, protocol.AnnounceEdge, // see edges_test.go
		protocol.ExchangeEnrollments, protocol.AdmitEdge,
		protocol.EnrollEdge, protocol.RevokeEdge, protocol.UpdateEdges, protocol.ListOutdatedEdges, // names stand in one file
		protocol.InspectEdge, protocol.ManageEdge, protocol.ListRollouts, protocol.StartRollout, protocol.ListCommands, // likewise
	}
	covered := map[protocol.RequestCode]bool{}
	for code := range new(access.Control).Routes() { // names of users stand in one file
		covered[code] = true
	}
	for _, entries := range []map[string]entry{topicEntries, groupEntries, lookEntries} {
		for _, e := range entries {
			covered[e.code] = true
		}
	}
	for _, code := range Codes() {
		if !covered[code] && !slices.Contains(nameless, code) {
			t.Errorf("%s takes a name that no test makes illegal", code)
		}
	}
}

// tree lists everything below a directory but the log files and the ballast, which
// the store makes in its own time.
func tree(t *testing.T, dir string) []string {
	t.Helper()
	var list []string
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if filepath.Base(filepath.Dir(path)) != "commitlog" && filepath.Base(path) != "ballast" {
			list = append(list, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// TestLongNamesAreTaken: the limits themselves are legal. Groups of older releases were longer.
func TestLongNamesAreTaken(t *testing.T) { simulate(t, testLongNamesAreTaken) }

func testLongNamesAreTaken(t *testing.T) {
	dir, old := t.TempDir(), strings.Repeat("r", 248)
	table := filepath.Join(dir, "config", "subscriptionGroup.json")
	if err := errors.Join(os.Mkdir(filepath.Dir(table), 0o755),
		os.WriteFile(table, []byte(`{"subscriptionGroupTable":{"`+old+`":{}}}`), 0o644)); err != nil {
		t.Fatal(err)
	}
	e := start(t, dir, nil)
	topic, group := strings.Repeat("t", 127), strings.Repeat("g", 120)
	e.mustSend(topic, 0, "", "x")
	e.heartbeat("c", group)
	retry := "%RETRY%" + old
	e.mustSend(retry, 0, "", "y")
	for name, want := range map[string]string{topic: "x", retry: "y"} {
		if got := bodies(e.pullAll(name, 0, 0)); len(got) != 1 || got[0] != want {
			t.Errorf("topic of %d bytes holds %q", len(name), got)
		}
	}
}

// TestForbiddenTopics (fault F60): clients do not write where only the broker
// does, and the broker's own topics are neither changed nor deleted.
func TestForbiddenTopics(t *testing.T) { simulate(t, testForbiddenTopics) }

func testForbiddenTopics(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	for _, topic := range []string{
		message.TopicSchedule, message.TopicTransactionHalf, message.TopicTransactionOp, message.TopicTransactionCheckMax,
		message.TopicSelfTest, message.TopicOffsetMoved, message.TopicWheelTimer, "rmq_sys_REVIVE_LOG_DefaultCluster",
	} {
		e.want(e.send(topic, 0, "", "x"), protocol.NoPermission)
		e.want(e.sendBatch(topic, 0, batchOf(t, "x")), protocol.NoPermission)
	}
	for _, topic := range []string{message.TopicAutoCreate, message.TopicSelfTest, message.TopicSchedule, "DefaultCluster", "broker-a", message.TopicWheelTimer} {
		e.want(e.call(protocol.UpdateAndCreateTopic, topicHeader(topic, 3), nil), protocol.InvalidParameter)
		e.want(e.call(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: topic}, nil), protocol.InvalidParameter)
	}
	for _, group := range []string{"TOOLS_CONSUMER", "CID_RMQ_SYS_TRANS"} {
		e.want(e.call(protocol.DeleteSubscriptionGroup, &protocol.DeleteSubscriptionGroupRequest{GroupName: group}, nil), protocol.InvalidParameter)
	}
	if st := e.spool.Stats(); st.MaxOffset != st.MinOffset {
		t.Errorf("%d bytes were stored", st.MaxOffset-st.MinOffset)
	}
	// A retry topic needs no template, and no limit of retries in the request.
	e.mustSend("%RETRY%g", 0, "", "again")
}

// TestAutomaticTopics (fault F60): a topic is made in the likeness of a
// template, and no template helps when topics are not made automatically.
func TestAutomaticTopics(t *testing.T) { simulate(t, testAutomaticTopics) }

func testAutomaticTopics(t *testing.T) {
	with := func(topic, template string, queues int32) *protocol.SendMessageRequestV2 {
		h := sendHeader(topic, -1, "")
		h.DefaultTopic, h.DefaultTopicQueueNums = []byte(template), queues
		return h
	}
	on := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.DefaultQueues = 6 })
	for topic, c := range map[string]struct{ asked, want int32 }{"few": {2, 2}, "many": {100, 6}, "unsaid": {0, 4}} {
		on.must(protocol.SendMessageV2, with(topic, message.TopicAutoCreate, c.asked), []byte("x"))
		var config protocol.TopicConfig
		on.unmarshal(on.must(protocol.GetTopicConfig, &protocol.TopicRequest{Topic: topic}, nil), &config)
		if config.WriteQueueNums != c.want || config.ReadQueueNums != c.want || config.Perm != 6 {
			t.Errorf("%s: %+v, want %d queues and perm 6", topic, config, c.want)
		}
	}
	on.want(on.call(protocol.SendMessageV2, with("t", "no-template", 4), nil), protocol.TopicNotExist)
	on.want(on.call(protocol.SendMessageV2, with("t", "few", 4), nil), protocol.TopicNotExist)

	off := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.AutoCreateTopics = false })
	for _, template := range []string{message.TopicAutoCreate, "DefaultCluster", "broker-a", message.TopicSelfTest, ""} {
		off.want(off.call(protocol.SendMessageV2, with("t", template, 4), nil), protocol.TopicNotExist)
	}
	off.want(off.call(protocol.GetTopicConfig, &protocol.TopicRequest{Topic: message.TopicAutoCreate}, nil), protocol.TopicNotExist)
	off.mustSend("%RETRY%g", 0, "", "again")
}

// TestSendChecks: who may write where, and to which queue.
func TestSendChecks(t *testing.T) { simulate(t, testSendChecks) }

func testSendChecks(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	h := topicHeader("t", 2)
	h.ReadQueueNums = 3
	e.must(protocol.UpdateAndCreateTopic, h, nil)
	readOnly := topicHeader("r", 1)
	readOnly.Perm = 4
	e.must(protocol.UpdateAndCreateTopic, readOnly, nil)
	e.want(e.send("r", 0, "", "x"), protocol.NoPermission)
	e.want(e.send("t", 3, "", "x"), protocol.InvalidParameter)
	for queue, want := range map[int32][]int32{0: {0}, 2: {2}, -1: {0, 1}, -7: {0, 1}} {
		if got := e.mustSend("t", queue, "", "x"); !slices.Contains(want, got.QueueID) {
			t.Errorf("queue %d: stored in %d, want one of %d", queue, got.QueueID, want)
		}
	}
}

// TestUnsupportedMessagesAreRefused: nothing here waits for a time that is none, nor for a
// producer that cannot be asked, so such messages are not taken.
func TestUnsupportedMessagesAreRefused(t *testing.T) { simulate(t, testUnsupportedMessagesAreRefused) }

func testUnsupportedMessagesAreRefused(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 1)
	for props, want := range map[string]protocol.ResponseCode{
		"DELAY\x01soon\x02": protocol.MessageIllegal, "TIMER_DELAY_SEC\x011.5\x02": protocol.MessageIllegal,
		"TIMER_DELAY_MS\x0199999999999999999\x02": protocol.MessageIllegal, "TIMER_DELIVER_MS\x01noon\x02": protocol.MessageIllegal,
		"TRAN_MSG\x01true\x02": protocol.MessageIllegal,
	} {
		e.want(e.send("t", 0, props, "x"), want)
	}
	for flag, want := range map[int32]protocol.ResponseCode{4: protocol.MessageIllegal, 12: protocol.MessageIllegal, 8: protocol.Success} {
		h := sendHeader("t", 0, "")
		h.SysFlag = flag
		e.want(e.call(protocol.SendMessageV2, h, []byte("x")), want)
	}
	e.mustSend("t", 0, "DELAY\x010\x02TRAN_MSG\x01false\x02", "x")
	e.wantMax("t", 0, 2)
	for _, code := range []protocol.RequestCode{99999} {
		answer := e.call(code, nil, nil)
		if answer.ResponseCode() != protocol.RequestCodeNotSupported || answer.Remark == "" {
			t.Errorf("%s: code is %d %q", code, answer.Code, answer.Remark)
		}
	}
	forward := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.ForwardDelayed = true })
	forward.mustSend("t", 0, "DELAY\x013\x02", "x")
	forward.wantMax("t", 0, 1)
}
