// Package rights says what each request code touches, and so what its sender must be allowed.
// It is the one table for every server; package broker/access decides by it.
package rights

import (
	"slices"

	"github.com/sluicemq/sluice/protocol"
)

// An Asker is who sends a kind of request.
type Asker uint8

// Who asks: programs that send and receive messages, servers that belong together, and people
// with their tools, whose requests change or show settings.
const (
	Clients Asker = iota
	Servers
	Operators
)

// A Resource is a kind of thing that rules of access are about.
type Resource uint8

// The kinds of resources.
const (
	Cluster Resource = iota + 1
	Topic
	Group
)

// String returns the word that begins a resource in a rule: "Topic".
func (r Resource) String() string { return [...]string{"Any", "Cluster", "Topic", "Group"}[r] }

// Actions are a set of what may be done with a resource.
type Actions uint8

// The actions of Apache's rules.
const (
	Pub Actions = 1 << iota
	Sub
	Create
	Update
	Delete
	Get
	List
	All = 1<<iota - 1
)

// Rights are what the sender of a request must be allowed: every one of its needs.
type Rights struct {
	Asker Asker
	Needs []Need
	// Named (may be nil) finds the needs that only the body shows.
	Named func(body []byte) ([]NamedNeed, error)
}

// Changes reports whether an operator's request creates, changes or deletes something. All that name it in their body do.
func (r *Rights) Changes() bool {
	changes := func(n Need) bool { return n.Actions&(Create|Update|Delete) != 0 }
	return r.Asker == Operators && (r.Named != nil || slices.ContainsFunc(r.Needs, changes))
}

// A Need is one thing that a request touches: the cluster, or what an ext field names.
type Need struct {
	On       Resource
	Field    string
	Actions  Actions // being allowed one of them is enough
	Optional bool    // without the field nothing is needed
}

// A NamedNeed is a Need with the name that it is about.
type NamedNeed struct {
	On      Resource
	Name    string
	Actions Actions
}

// Of returns what a request code needs; false for a code that Apache does not define.
func Of(code protocol.RequestCode) (*Rights, bool) {
	r, ok := table[code]
	return r, ok
}

func from(asker Asker, needs ...Need) *Rights { return &Rights{Asker: asker, Needs: needs} }

func named(asker Asker, f func([]byte) ([]NamedNeed, error)) *Rights {
	return &Rights{Asker: asker, Named: f}
}

func cluster(a Actions) Need             { return Need{On: Cluster, Actions: a} }
func topic(field string, a Actions) Need { return Need{On: Topic, Field: field, Actions: a} }
func group(field string, a Actions) Need { return Need{On: Group, Field: field, Actions: a} }

func maybe(n Need) Need {
	n.Optional = true
	return n
}

// seen is what subscribers and onlookers have in common.
const seen = Sub | Get

// table has every request code. Where Apache's broker asks for nothing though something is
// at stake, more is asked here; docs/contributing/differences.md has the differences.
var table = map[protocol.RequestCode]*Rights{
	// Sending.
	protocol.SendMessage:        from(Clients, topic("topic", Pub)),
	protocol.SendMessageV2:      from(Clients, topic("b", Pub)),
	protocol.SendBatchMessage:   from(Clients, topic("b", Pub)),
	protocol.SendReplyMessage:   from(Clients, topic("topic", Pub)),
	protocol.SendReplyMessageV2: from(Clients, topic("b", Pub)),
	protocol.EndTransaction:     from(Clients, maybe(topic("topic", Pub))),
	protocol.RecallMessage:      from(Clients, topic("topic", Pub)),
	protocol.PutMessages:        from(Clients, topic("topic", Pub)),
	protocol.OpenLanding:        from(Clients, topic("topic", Pub)),
	protocol.LandMessages:       from(Clients, topic("topic", Pub)),
	protocol.TallyLanded:        from(Clients, topic("topic", Pub)),
	protocol.ReportEdge:         from(Clients, topic("topic", Pub)),
	protocol.AnnounceEdge:       from(Clients), // an edge may have only downlinks

	// Receiving.
	protocol.PullMessage:                from(Clients, group("consumerGroup", Sub), topic("topic", Sub)),
	protocol.LitePullMessage:            from(Clients, group("consumerGroup", Sub), topic("topic", Sub)),
	protocol.ReadMessages:               from(Clients, maybe(group("consumerGroup", Sub)), topic("topic", Sub)),
	protocol.PopMessage:                 from(Clients, group("consumerGroup", Sub), topic("topic", Sub)),
	protocol.PeekMessage:                from(Clients, group("consumerGroup", Sub), topic("topic", Sub)),
	protocol.AckMessage:                 from(Clients, group("consumerGroup", Sub), topic("topic", Sub)),
	protocol.ChangeMessageInvisibleTime: from(Clients, group("consumerGroup", Sub), topic("topic", Sub)),
	protocol.Notification:               from(Clients, group("consumerGroup", Sub), topic("topic", Sub)),
	protocol.PollingInfo:                from(Clients, group("consumerGroup", seen), topic("topic", seen)),
	protocol.BatchAckMessage:            named(Clients, needsOfAcks),
	protocol.ConsumerSendMsgBack:        from(Clients, group("group", Sub), maybe(topic("originTopic", Sub))),
	protocol.Heartbeat:                  named(Clients, needsOfHeartbeat),
	protocol.AnnounceReader:             named(Clients, needsOfHeartbeat),
	protocol.UnregisterClient:           from(Clients, maybe(group("consumerGroup", Sub))),
	protocol.GetConsumerListByGroup:     from(Clients, group("consumerGroup", seen)),
	protocol.LockBatchMQ:                named(Clients, needsOfLocks),
	protocol.UnlockBatchMQ:              named(Clients, needsOfLocks),
	protocol.QueryAssignment:            named(Clients, needsOfAssignment),
	protocol.CheckClientConfig:          from(Clients),
	protocol.QueryConsumerOffset:        from(Clients, group("consumerGroup", seen), topic("topic", seen)),
	protocol.UpdateConsumerOffset:       from(Clients, group("consumerGroup", Sub|Update), topic("topic", Sub|Update)),
	protocol.GetMaxOffset:               from(Clients, topic("topic", Pub|seen)),
	protocol.GetMinOffset:               from(Clients, topic("topic", seen)),
	protocol.SearchOffsetByTimestamp:    from(Clients, topic("topic", seen)),
	protocol.GetEarliestMsgStoreTime:    from(Clients, topic("topic", seen)),
	protocol.QueryMessage:               from(Clients, topic("topic", seen)),
	protocol.ViewMessageByID:            from(Clients, topic("topic", seen)),
	protocol.GetRouteInfoByTopic:        from(Clients, topic("topic", Pub|seen)),

	// From servers to clients; a server refuses them for other reasons.
	protocol.CheckTransactionState:       from(Servers, cluster(Update)),
	protocol.NotifyConsumerIDsChanged:    from(Servers, cluster(Update)),
	protocol.ResetConsumerClientOffset:   from(Servers, cluster(Update)),
	protocol.GetConsumerStatusFromClient: from(Servers, cluster(Get)),
	protocol.PushReplyMessageToClient:    from(Servers, cluster(Update)),

	// Among servers.
	protocol.DeclareClient:               from(Servers, cluster(Update)),
	protocol.RegisterBroker:              from(Servers, cluster(Update)),
	protocol.UnregisterBroker:            from(Servers, cluster(Update)),
	protocol.BrokerHeartbeat:             from(Servers, cluster(Update)),
	protocol.QueryDataVersion:            from(Servers, cluster(seen|Update)),
	protocol.GetBrokerMemberGroup:        from(Servers, cluster(seen|Update)),
	protocol.NotifyMinBrokerIDChange:     from(Servers, cluster(Update)),
	protocol.ExchangeBrokerHAInfo:        from(Servers, cluster(Update)),
	protocol.NotifyBrokerRoleChanged:     from(Servers, cluster(Update)),
	protocol.RegisterFilterServer:        from(Servers, cluster(Update)),
	protocol.ControllerAlterSyncStateSet: from(Servers, cluster(Update)),
	protocol.ControllerRegisterBroker:    from(Servers, cluster(Update)),
	protocol.ControllerGetNextBrokerID:   from(Servers, cluster(Get)),
	protocol.ControllerApplyBrokerID:     from(Servers, cluster(Update)),
	protocol.GetAllConsumerOffset:        from(Operators, cluster(Get)),
	protocol.GetAllDelayOffset:           from(Operators, cluster(Get)),
	protocol.GetAllMessageRequestMode:    from(Operators, cluster(Get)),
	protocol.GetTimerCheckPoint:          from(Operators, cluster(Get)),
	protocol.GetTimerMetrics:             from(Operators, cluster(Get)),
	protocol.ControllerElectMaster:       from(Operators, cluster(Update)),
	protocol.ControllerGetReplicaInfo:    from(Operators, cluster(Get)),
	protocol.ControllerGetMetadataInfo:   from(Operators, cluster(Get)),
	protocol.ControllerGetSyncStateData:  from(Operators, cluster(Get)),
	protocol.GetBrokerEpochCache:         from(Operators, cluster(Get)),
	protocol.UpdateControllerConfig:      from(Operators, cluster(Update)),
	protocol.GetControllerConfig:         from(Operators, cluster(Get)),
	protocol.CleanBrokerData:             from(Operators, cluster(Update)),
	protocol.AddBroker:                   from(Operators, cluster(Update)),
	protocol.RemoveBroker:                from(Operators, cluster(Update)),
	protocol.GetBrokerHAStatus:           from(Operators, cluster(Get)),
	protocol.ResetMasterFlushOffset:      from(Operators, cluster(Update)),
	protocol.CheckRocksDBCQWriteProgress: from(Operators, cluster(Get)),
	protocol.ExportRocksDBConfigToJSON:   from(Operators, cluster(Get)),
	protocol.UpdateColdDataFlowCtrConfig: from(Operators, cluster(Update)),
	protocol.RemoveColdDataFlowCtrConfig: from(Operators, cluster(Update)),
	protocol.GetColdDataFlowCtrInfo:      from(Operators, cluster(Get)),
	protocol.SetCommitLogReadMode:        from(Operators, cluster(Update)),
	protocol.UpdateBrokerConfig:          from(Operators, cluster(Update)),
	protocol.GetBrokerConfig:             from(Operators, cluster(Get)),
	protocol.GetBrokerRuntimeInfo:        from(Operators, cluster(Get)),
	protocol.UpdateNameServerConfig:      from(Operators, cluster(Update)),
	protocol.GetNameServerConfig:         from(Operators, cluster(Get)),
	protocol.CleanExpiredConsumeQueue:    from(Operators, cluster(Update)),
	protocol.CleanUnusedTopic:            from(Operators, cluster(Update)),
	protocol.DeleteExpiredCommitLog:      from(Operators, cluster(Update)),
	protocol.PopRollback:                 from(Operators, cluster(Update)),
	protocol.WipeWritePermOfBroker:       from(Operators, cluster(Update)),
	protocol.AddWritePermOfBroker:        from(Operators, cluster(Update)),
	protocol.PutKVConfig:                 from(Operators, cluster(Update)),
	protocol.GetKVConfig:                 from(Operators, cluster(Get)),
	protocol.DeleteKVConfig:              from(Operators, cluster(Update)),
	protocol.GetKVListByNamespace:        from(Operators, cluster(Get)),
	protocol.GetAllProducerInfo:          from(Operators, cluster(Get)),
	protocol.GetProducerConnectionList:   from(Operators, cluster(Get)),
	protocol.GetBrokerConsumeStats:       from(Operators, cluster(Get)),
	protocol.ViewBrokerStatsData:         from(Operators, cluster(Get)),
	protocol.GetBrokerClusterInfo:        from(Operators), // the first question of every tool
	protocol.RegisterMessageFilterClass:  from(Operators, cluster(Update)),
	protocol.AdjustConsumerThreadPool:    from(Operators, cluster(Update)),
	protocol.TriggerDeleteFiles:          from(Operators, cluster(Update)),
	protocol.UpdateAndCreateStaticTopic:  from(Operators, topic("topic", Create)),
	protocol.UpdateAndCreateTopic:        from(Operators, topic("topic", Create)),
	protocol.UpdateAndCreateTopicList:    named(Operators, needsOfTopicList),
	protocol.DeleteTopicInBroker:         from(Operators, topic("topic", Delete)),
	protocol.DeleteTopicInNameServer:     from(Operators, cluster(Update)),
	protocol.RegisterTopicInNameServer:   from(Operators, cluster(Update)),
	protocol.GetTopicConfig:              from(Clients, topic("topic", Pub|seen)),
	protocol.GetTopicStatsInfo:           from(Operators, topic("topic", Get)),
	protocol.QueryTopicConsumeByWho:      from(Operators, topic("topic", Get)),
	protocol.QueryConsumeQueue:           from(Operators, topic("topic", Get), maybe(group("consumerGroup", Get))),
	protocol.ResumeCheckHalfMessage:      from(Operators, cluster(Update)),
	protocol.WhoConsumeTheMessage:        from(Operators, cluster(Get)),
	protocol.QueryBrokerOffset:           from(Operators, cluster(Get)),
	protocol.GetClientConfig:             from(Operators, cluster(Get)),

	// Whole tables.
	protocol.GetAllTopicConfig:             from(Operators, cluster(Get|List)),
	protocol.GetTopicConfigList:            from(Operators, cluster(Get|List)),
	protocol.GetTopicNameList:              from(Operators, cluster(Get|List)),
	protocol.GetAllTopicListFromNameServer: from(Operators, cluster(Get|List)),
	protocol.GetTopicsByCluster:            from(Operators, cluster(Get|List)),
	protocol.GetSystemTopicListFromNS:      from(Operators, cluster(Get|List)),
	protocol.GetSystemTopicListFromBroker:  from(Operators, cluster(Get|List)),
	protocol.GetUnitTopicList:              from(Operators, cluster(Get|List)),
	protocol.GetHasUnitSubTopicList:        from(Operators, cluster(Get|List)),
	protocol.GetHasUnitSubUnunitTopicList:  from(Operators, cluster(Get|List)),
	protocol.GetAllSubscriptionGroupConfig: from(Operators, cluster(Get|List)),

	// Groups.
	protocol.UpdateAndCreateSubscriptionGroup:     named(Operators, needsOfGroup),
	protocol.UpdateAndCreateSubscriptionGroupList: named(Operators, needsOfGroupList),
	protocol.DeleteSubscriptionGroup:              from(Operators, group("groupName", Delete)),
	protocol.GetSubscriptionGroupConfig:           from(Clients, group("group", seen)),
	protocol.GetConsumerConnectionList:            from(Operators, group("consumerGroup", Get)),
	protocol.GetConsumeStats:                      from(Operators, group("consumerGroup", Get), maybe(topic("topic", Get))),
	protocol.GetConsumerRunningInfo:               from(Operators, group("consumerGroup", Get)),
	protocol.ConsumeMessageDirectly:               from(Operators, group("consumerGroup", Sub), maybe(topic("topic", Sub))),
	protocol.SuspendConsumer:                      from(Operators, cluster(Update)),
	protocol.ResumeConsumer:                       from(Operators, cluster(Update)),
	protocol.ResetConsumerOffsetInConsumer:        from(Operators, cluster(Update)),
	protocol.ResetConsumerOffsetInBroker:          from(Operators, cluster(Update)),
	protocol.InvokeBrokerToResetOffset:            from(Operators, group("group", Update), topic("topic", Update)),
	protocol.InvokeBrokerToGetConsumerStatus:      from(Operators, group("group", Get), topic("topic", Get)),
	protocol.QueryConsumeTimeSpan:                 from(Operators, group("group", Get), topic("topic", Get)),
	protocol.QueryCorrectionOffset:                from(Operators, group("compareGroup", Get), topic("topic", Get)),
	protocol.CloneGroupOffset:                     from(Operators, group("srcGroup", Get|Update), group("destGroup", Update), maybe(topic("topic", Update))),
	protocol.QueryTopicsByConsumer:                from(Operators, group("group", Get)),
	protocol.QuerySubscriptionByConsumer:          from(Operators, group("group", Get), maybe(topic("topic", Get))),
	protocol.UpdateAndGetGroupForbidden:           from(Operators, group("group", Update), topic("topic", Update)),
	protocol.SetMessageRequestMode:                named(Operators, needsOfRequestMode),

	// Edges.
	protocol.ListEdges:         from(Operators, cluster(Get|List)),
	protocol.ForgetEdge:        from(Operators, cluster(Update)),
	protocol.AdmitEdge:         from(Operators, cluster(Update)),
	protocol.EnrollEdge:        from(Operators, cluster(Update)),
	protocol.UpdateEdges:       from(Operators, cluster(Update)),
	protocol.RevokeEdge:        from(Operators, cluster(Update)),
	protocol.InspectEdge:       from(Operators, cluster(Get)),
	protocol.ManageEdge:        from(Operators, cluster(Update)),
	protocol.ListCommands:      from(Clients, topic("topic", Pub|seen)),
	protocol.ListRollouts:      from(Operators, cluster(Get)),
	protocol.StartRollout:      from(Operators, cluster(Update)),
	protocol.ListOutdatedEdges: from(Operators, cluster(Get|List)),

	protocol.ExchangeEnrollments: from(Operators, cluster(Update)), // and a super user

	// Users and rules.
	protocol.AuthCreateUser: from(Operators, cluster(Update)),
	protocol.AuthUpdateUser: from(Operators, cluster(Update)),
	protocol.AuthDeleteUser: from(Operators, cluster(Update)),
	protocol.AuthGetUser:    from(Operators, cluster(Get)),
	protocol.AuthListUser:   from(Operators, cluster(Get)),
	protocol.AuthCreateACL:  from(Operators, cluster(Update)),
	protocol.AuthUpdateACL:  from(Operators, cluster(Update)),
	protocol.AuthDeleteACL:  from(Operators, cluster(Update)),
	protocol.AuthGetACL:     from(Operators, cluster(Get)),
	protocol.AuthListACL:    from(Operators, cluster(Get)),
	protocol.ListAudit:      from(Operators, cluster(Get)),
}
