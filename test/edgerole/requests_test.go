package edgerole

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
)

// names are what a request is about.
type names struct{ edge, topic, group, cursor string }

// The data of the edges a and b. Both send to orders, and receive commands.
var (
	sending   = names{edge: "a", topic: "orders", group: "sluice-a-in"}
	receiving = names{edge: "a", topic: "commands-a", group: "sluice-a-in"}

	asB        = names{edge: "b", topic: "orders"}
	topicOfB   = names{edge: "a", topic: "commands-b", group: "sluice-a-in"}
	groupOfB   = names{topic: "commands", group: "sluice-b-in"}
	retriesOfB = names{edge: "a", topic: "%RETRY%sluice-b-in", group: "sluice-a-in"}
	toAll      = names{edge: "a", topic: "commands"}
	allOfB     = names{edge: "b", topic: "commands-b", group: "sluice-b-in"}
)

// sidecarRequests has, for each request of a sidecar, what edge a may name in it, and what it may not.
var sidecarRequests = map[protocol.RequestCode]struct {
	own    names
	denied []names
}{
	protocol.GetBrokerClusterInfo:    {sending, nil},
	protocol.GetRouteInfoByTopic:     {sending, []names{topicOfB, retriesOfB}},
	protocol.GetMaxOffset:            {receiving, []names{topicOfB, retriesOfB}},
	protocol.GetTopicStatsInfo:       {sending, []names{topicOfB, retriesOfB}},
	protocol.SearchOffsetByTimestamp: {receiving, []names{topicOfB, retriesOfB}},
	protocol.Heartbeat:               {names{edge: "a"}, []names{{edge: "b"}, groupOfB}},
	protocol.ReportEdge:              {sending, []names{asB}},
	protocol.AnnounceEdge:            {sending, []names{asB}},
	protocol.OpenLanding:             {sending, []names{asB, topicOfB, toAll, retriesOfB}},
	protocol.LandMessages:            {sending, []names{asB, topicOfB, toAll, retriesOfB}},
	protocol.TallyLanded:             {sending, []names{asB, topicOfB, toAll, retriesOfB}},
	protocol.SendMessageV2:           {sending, []names{topicOfB, toAll, retriesOfB}},
	protocol.SendBatchMessage:        {sending, []names{topicOfB, toAll, retriesOfB}},
	protocol.PullMessage:             {receiving, []names{topicOfB, groupOfB, retriesOfB, sending}},
	protocol.QueryConsumerOffset:     {receiving, []names{topicOfB, groupOfB, retriesOfB}},
	protocol.UpdateConsumerOffset:    {receiving, []names{topicOfB, groupOfB, retriesOfB, sending}},
}

// otherRequests are denied to an edge, whatever they name.
var otherRequests = []protocol.RequestCode{
	protocol.SendMessage, protocol.SendReplyMessage, protocol.SendReplyMessageV2, protocol.EndTransaction, protocol.RecallMessage,
	protocol.LitePullMessage, protocol.PopMessage, protocol.PeekMessage, protocol.AckMessage, protocol.ChangeMessageInvisibleTime,
	protocol.Notification, protocol.PollingInfo, protocol.BatchAckMessage, protocol.ConsumerSendMsgBack, protocol.UnregisterClient,
	protocol.GetConsumerListByGroup, protocol.LockBatchMQ, protocol.UnlockBatchMQ, protocol.QueryAssignment, protocol.CheckClientConfig,
	protocol.GetMinOffset, protocol.GetEarliestMsgStoreTime, protocol.QueryMessage, protocol.ViewMessageByID,
	protocol.CheckTransactionState, protocol.NotifyConsumerIDsChanged, protocol.ResetConsumerClientOffset,
	protocol.GetConsumerStatusFromClient, protocol.PushReplyMessageToClient, protocol.DeclareClient, protocol.RegisterBroker,
	protocol.UnregisterBroker, protocol.BrokerHeartbeat, protocol.QueryDataVersion, protocol.GetBrokerMemberGroup,
	protocol.NotifyMinBrokerIDChange, protocol.ExchangeBrokerHAInfo, protocol.NotifyBrokerRoleChanged, protocol.RegisterFilterServer,
	protocol.ControllerAlterSyncStateSet, protocol.ControllerRegisterBroker, protocol.ControllerGetNextBrokerID,
	protocol.ControllerApplyBrokerID, protocol.GetAllConsumerOffset, protocol.GetAllDelayOffset, protocol.GetAllMessageRequestMode,
	protocol.GetTimerCheckPoint, protocol.GetTimerMetrics, protocol.ControllerElectMaster, protocol.ControllerGetReplicaInfo,
	protocol.ControllerGetMetadataInfo, protocol.ControllerGetSyncStateData, protocol.GetBrokerEpochCache,
	protocol.UpdateControllerConfig, protocol.GetControllerConfig, protocol.CleanBrokerData, protocol.AddBroker, protocol.RemoveBroker,
	protocol.GetBrokerHAStatus, protocol.ResetMasterFlushOffset, protocol.CheckRocksDBCQWriteProgress, protocol.ExportRocksDBConfigToJSON,
	protocol.UpdateColdDataFlowCtrConfig, protocol.RemoveColdDataFlowCtrConfig, protocol.GetColdDataFlowCtrInfo,
	protocol.SetCommitLogReadMode, protocol.UpdateBrokerConfig, protocol.GetBrokerConfig, protocol.GetBrokerRuntimeInfo,
	protocol.UpdateNameServerConfig, protocol.GetNameServerConfig, protocol.CleanExpiredConsumeQueue, protocol.CleanUnusedTopic,
	protocol.DeleteExpiredCommitLog, protocol.PopRollback, protocol.WipeWritePermOfBroker, protocol.AddWritePermOfBroker,
	protocol.PutKVConfig, protocol.GetKVConfig, protocol.DeleteKVConfig, protocol.GetKVListByNamespace, protocol.GetAllProducerInfo,
	protocol.GetProducerConnectionList, protocol.GetBrokerConsumeStats, protocol.ViewBrokerStatsData, protocol.RegisterMessageFilterClass,
	protocol.AdjustConsumerThreadPool, protocol.TriggerDeleteFiles, protocol.UpdateAndCreateStaticTopic, protocol.UpdateAndCreateTopic,
	protocol.UpdateAndCreateTopicList, protocol.DeleteTopicInBroker, protocol.DeleteTopicInNameServer, protocol.RegisterTopicInNameServer,
	protocol.GetTopicConfig, protocol.QueryTopicConsumeByWho, protocol.QueryConsumeQueue, protocol.ResumeCheckHalfMessage,
	protocol.WhoConsumeTheMessage, protocol.QueryBrokerOffset, protocol.GetClientConfig, protocol.GetAllTopicConfig,
	protocol.GetTopicConfigList, protocol.GetTopicNameList, protocol.GetAllTopicListFromNameServer, protocol.GetTopicsByCluster,
	protocol.GetSystemTopicListFromNS, protocol.GetSystemTopicListFromBroker, protocol.GetUnitTopicList, protocol.GetHasUnitSubTopicList,
	protocol.GetHasUnitSubUnunitTopicList, protocol.GetAllSubscriptionGroupConfig, protocol.UpdateAndCreateSubscriptionGroup,
	protocol.UpdateAndCreateSubscriptionGroupList, protocol.DeleteSubscriptionGroup, protocol.GetSubscriptionGroupConfig,
	protocol.GetConsumerConnectionList, protocol.GetConsumeStats, protocol.GetConsumerRunningInfo, protocol.ConsumeMessageDirectly,
	protocol.SuspendConsumer, protocol.ResumeConsumer, protocol.ResetConsumerOffsetInConsumer, protocol.ResetConsumerOffsetInBroker,
	protocol.InvokeBrokerToResetOffset, protocol.InvokeBrokerToGetConsumerStatus, protocol.QueryConsumeTimeSpan,
	protocol.QueryCorrectionOffset, protocol.CloneGroupOffset, protocol.QueryTopicsByConsumer, protocol.QuerySubscriptionByConsumer,
	protocol.ExchangeEnrollments, protocol.AdmitEdge,
	protocol.UpdateAndGetGroupForbidden, protocol.SetMessageRequestMode, protocol.ListEdges, protocol.ForgetEdge, protocol.EnrollEdge,
	protocol.RevokeEdge, protocol.ListOutdatedEdges, protocol.AuthCreateUser, protocol.AuthUpdateUser, protocol.AuthDeleteUser,
	protocol.AuthGetUser, protocol.AuthListUser, protocol.AuthCreateACL, protocol.AuthUpdateACL, protocol.AuthDeleteACL,
	protocol.AuthGetACL, protocol.AuthListACL, protocol.UpdateEdges, protocol.ListAudit,
	protocol.InspectEdge, protocol.ManageEdge, protocol.ListRollouts, protocol.StartRollout, protocol.ListCommands, protocol.PutMessages, protocol.ReadMessages,
	protocol.AnnounceReader,
}

// request returns a request that has the names in all fields that any code has for them. It claims to be the admin's.
func request(code protocol.RequestCode, n names) *protocol.Command {
	req := send(code, n.topic, "body")
	for value, fields := range map[*string]string{
		&n.edge: "edge", &n.topic: "topic originTopic", &n.group: "consumerGroup group groupName srcGroup destGroup compareGroup",
		new("0"): "queueId queueOffset offset from timestamp suspendTimeoutMillis subVersion after", new("*"): "subscription",
		new("1"): "commitOffset maxMsgNums to ticket size", new("4"): "sysFlag", new("s"): "source", new("admin"): signature.AccessKey,
	} {
		for field := range strings.FieldsSeq(fields) {
			set(req, field, *value)
		}
	}
	switch code {
	case protocol.Heartbeat:
		beat := protocol.HeartbeatData{ClientID: "client"}
		if n.group == "" {
			req.AddField(protocol.FieldKeepAlive, n.edge)
		} else {
			beat.ConsumerDataSet = []protocol.ConsumerData{{GroupName: n.group}}
		}
		req.Body, _ = protocol.Marshal(&beat)
	case protocol.ReportEdge:
		req.Body = (&fleet.Report{Edge: n.edge, Figures: fleet.Figures{Interval: time.Hour, Version: cmp.Or(n.group, "forged")}}).Append(nil)
	case protocol.AnnounceEdge:
		req.Body = fmt.Appendf(nil, "%-12.12s", n.group)
	case protocol.OpenLanding:
		if n.cursor != "" {
			req.AddField(protocol.FieldFormerCursor, n.cursor)
		}
	}
	return req
}

// landing opens the cursor of an edge, and returns the request for its next message.
func (p *peer) landing(n names, body string, pairs ...string) (req *protocol.Command, cursor string) {
	p.t.Helper()
	var c protocol.OpenLandingResponse
	if err := p.must(request(protocol.OpenLanding, n)).DecodeHeader(&c); err != nil {
		p.t.Fatal(err)
	}
	entry := cargo.AppendEntry(nil, &message.Message{QueueOffset: c.Next, Body: []byte(body), Properties: properties(pairs...)}, 0)
	return protocol.NewRequest(protocol.LandMessages, &protocol.LandMessagesRequest{
		OpenLandingRequest: protocol.OpenLandingRequest{Topic: n.topic, Edge: n.edge, Source: "s"}, Ticket: c.Ticket, After: c.Next,
	}, entry), c.Cursor
}

func (p *peer) land(n names, body string, pairs ...string) {
	p.t.Helper()
	req, _ := p.landing(n, body, pairs...)
	p.must(req)
}

// dataOfB describes all that the core has of edge b.
func (c *core) dataOfB() string {
	var list struct{ Edges []json.RawMessage }
	if err := json.Unmarshal(c.admin.must(protocol.NewRequest(protocol.ListEdges, nil, nil)).Body, &list); err != nil {
		c.t.Fatal(err)
	}
	report := slices.ContainsFunc(list.Edges, func(e json.RawMessage) bool { return strings.Contains(string(e), `"sluice-b-in"`) })
	offset, _ := c.admin.must(request(protocol.QueryConsumerOffset, groupOfB)).Fields.Get("offset")
	return fmt.Sprintf("report %v, offset %s, commands %s %s", report, offset, bodies(c.stored("commands")), bodies(c.stored("commands-b")))
}

func TestEveryRequestOfAnEdgeAgainstAnothersData(t *testing.T) {
	fixture.Slow(t)
	t.Run("gateway", func(t *testing.T) {
		fixture.Bubble(t, func(t *testing.T) {
			c := startCluster(t)
			a, b := c.join(identity("a")), c.join(identity("b"))
			testEveryRequest(t, c, a, b)
			c.Node, c.admin.broker, a.broker, b.broker = c.second, secondBroker, secondBroker, secondBroker
			testEveryRequest(t, c, a, b)
		})
	})
	t.Run("servers alone", func(t *testing.T) {
		fixture.Bubble(t, func(t *testing.T) {
			c := startCore(t)
			testEveryRequest(t, c, c.edge(identity("a")), c.edge(identity("b")))
		})
	})
}

func testEveryRequest(t *testing.T, c *core, a, b *peer) {
	for _, topic := range []string{"commands", "commands-a", "commands-b"} {
		c.admin.must(send(protocol.SendMessageV2, topic, "open"))
	}
	b.land(asB, "first")
	next, cursor := b.landing(asB, "second")
	b.must(request(protocol.ReportEdge, allOfB))
	b.must(request(protocol.AnnounceEdge, allOfB))
	b.must(pull(groupOfB.group, "commands", "*"))
	commit := request(protocol.UpdateConsumerOffset, groupOfB)
	set(commit, "commitOffset", "0")
	b.must(commit)
	const want = "report true, offset 0, commands [open] [open]"
	if got := c.dataOfB(); got != want {
		t.Fatalf("edge b has %s, want %s", got, want)
	}

	for _, code := range protocol.RequestCodes() {
		row, needed := sidecarRequests[code]
		if needed == slices.Contains(otherRequests, code) {
			t.Errorf("%s needs one row", code)
		} else if needed {
			a.wantServed(code, row.own)
		} else {
			row.denied = []names{allOfB, sending, receiving}
		}
		for _, n := range row.denied {
			a.wantDenied(code, n)
		}
	}
	a.want(protocol.NoPermission, request(protocol.OpenLanding, names{edge: "a", topic: "orders", cursor: cursor}))

	if got := c.dataOfB(); got != want {
		t.Errorf("edge b has %s, want %s", got, want)
	}
	b.must(next) // its cursor is neither moved nor fenced
	if token := b.must(request(protocol.AnnounceEdge, allOfB)).Body; string(token) != "sluice-b-in " {
		t.Errorf("the last announcement of edge b is %q", token)
	}
	if n := strings.Count(c.Log.String(), "request of an edge denied"); n != 1 {
		t.Errorf("%d denials are logged, want 1", n)
	}
}

func (p *peer) wantServed(code protocol.RequestCode, n names) {
	p.t.Helper()
	req, addr := request(code, n), p.broker
	switch code {
	case protocol.GetRouteInfoByTopic, protocol.GetBrokerClusterInfo:
		addr = p.nameServer
	case protocol.LandMessages:
		req, _ = p.landing(n, "body")
	}
	if err := p.callAt(addr, req).Err(); err != nil {
		p.t.Errorf("%s about %+v: %v", code, n, err)
	}
}

func (p *peer) wantDenied(code protocol.RequestCode, n names) {
	p.t.Helper()
	for _, addr := range []string{p.broker, p.nameServer} {
		resp := p.callAt(addr, request(code, n))
		denied := resp.ResponseCode() == protocol.NoPermission && (strings.Contains(resp.Remark, "edge a") || strings.HasPrefix(resp.Remark, "the gateway passes on only"))
		if !denied && resp.ResponseCode() != protocol.RequestCodeNotSupported {
			p.t.Errorf("%s about %+v at %s: %s %q", code, n, addr, resp.ResponseCode(), resp.Remark)
		}
	}
}
