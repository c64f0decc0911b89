package broker

import (
	"maps"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/assignment"
	"github.com/sluicemq/sluice/broker/internal/admin"
	"github.com/sluicemq/sluice/broker/internal/commands"
	"github.com/sluicemq/sluice/broker/internal/consume"
	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/broker/pop"
	"github.com/sluicemq/sluice/broker/transaction"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

const (
	defaultRegion = "DefaultRegion"
	// adminLimit bounds the operator requests of one kind under way at once.
	adminLimit = 64
)

// parts are what answers requests.
type parts struct {
	callRoutes fleet.Transport

	sender   *sender
	returns  *returns
	locks    *queueLocks
	replier  *replier
	consume  consume.Handlers
	admin    admin.Handlers
	pops     *pop.Service
	modes    *assignment.Table
	members  *membership
	access   *access.Control
	info     *informant
	delays   *delays // nil where an upstream delays messages
	commands *commands.Service
	lander   *lander // nil in a sidecar
	settings *operatorSettings
	pinger   pinger
	clock    *clock.Clock
	joins    *commands.Joins
	routes   *routing.Routes

	transactions *transaction.Coordinator
}

// table maps every request code that this engine answers to its handler: the
// whole API on one screen. Inline handlers never wait; those that may touch the
// disk for long have their own goroutine.
func (p *parts) table(more remoting.Table) remoting.Table {
	send, pull, pop := p.sender.streams(), p.consume.Pulls.Streams(), p.pops.Streams()
	table := remoting.Table{
		protocol.SendMessage:      {Stream: send},
		protocol.SendMessageV2:    {Stream: send},
		protocol.SendBatchMessage: {Stream: send},
		protocol.PullMessage:      {Stream: pull},
		protocol.LitePullMessage:  {Stream: pull},
		protocol.ReadMessages:     {Stream: pull},

		protocol.EndTransaction:         {Stream: p.transactions.Streams()},
		protocol.ResumeCheckHalfMessage: {Handler: p.transactions.Resume, Limit: adminLimit},
		protocol.SendReplyMessage:       {Handler: p.replier.reply, Limit: maxReplies},
		protocol.SendReplyMessageV2:     {Handler: p.replier.reply, Limit: maxReplies},

		protocol.ConsumerSendMsgBack: {Handler: handler.WithHeader(p.returns.sendBack)},
		protocol.LockBatchMQ:         {Handler: p.locks.lock},
		protocol.UnlockBatchMQ:       {Handler: p.locks.unlock},

		protocol.PopMessage:                 {Stream: pop},
		protocol.AckMessage:                 {Stream: pop},
		protocol.BatchAckMessage:            {Stream: pop},
		protocol.ChangeMessageInvisibleTime: {Stream: pop},
		protocol.PeekMessage:                {Stream: pop},
		protocol.Notification:               {Stream: pop},
		protocol.PollingInfo:                {Stream: pop},
		protocol.PopRollback:                {Handler: p.pops.GiveBack, Limit: 1},

		protocol.QueryAssignment:          {Handler: p.modes.Query},
		protocol.SetMessageRequestMode:    {Handler: p.modes.Set, Limit: adminLimit},
		protocol.GetAllMessageRequestMode: {Handler: p.modes.All, Limit: adminLimit},

		protocol.QueryConsumerOffset:     {Handler: handler.WithHeader(p.consume.Offsets.Committed), Inline: true},
		protocol.UpdateConsumerOffset:    {Handler: handler.WithHeader(p.consume.Offsets.Commit), Inline: true},
		protocol.GetMaxOffset:            {Handler: handler.WithHeader(p.consume.Offsets.Max), Inline: true},
		protocol.GetMinOffset:            {Handler: handler.WithHeader(p.consume.Offsets.Min), Inline: true},
		protocol.SearchOffsetByTimestamp: {Handler: handler.WithHeader(p.consume.Offsets.Search), Limit: adminLimit},
		protocol.GetEarliestMsgStoreTime: {Handler: handler.WithHeader(p.consume.Offsets.EarliestStoreTime), Limit: adminLimit},

		protocol.GetAllConsumerOffset: {Handler: p.admin.Lag.AllOffsets, Limit: adminLimit},

		protocol.QueryMessage:    {Handler: handler.WithHeader(p.admin.Lookup.ByKey), Limit: adminLimit},
		protocol.ViewMessageByID: {Handler: handler.WithHeader(p.admin.Lookup.ByOffset), Limit: adminLimit},

		protocol.Heartbeat:              {Handler: p.heartbeat},
		protocol.AnnounceReader:         {Handler: p.members.announceReader, Inline: true},
		protocol.UnregisterClient:       {Handler: handler.WithHeader(p.members.unregister)},
		protocol.GetConsumerListByGroup: {Handler: handler.WithHeader(p.members.list), Inline: true},
		protocol.CheckClientConfig:      {Handler: p.members.check, Inline: true},

		protocol.GetConsumerConnectionList:       {Handler: handler.WithHeader(p.members.consumers), Limit: adminLimit},
		protocol.GetProducerConnectionList:       {Handler: handler.WithHeader(p.members.producers), Limit: adminLimit},
		protocol.GetAllProducerInfo:              {Handler: p.members.allProducers, Limit: adminLimit},
		protocol.GetConsumerRunningInfo:          {Handler: handler.WithHeader(p.admin.Relay.RunningInfo), Limit: adminLimit},
		protocol.ConsumeMessageDirectly:          {Handler: handler.WithHeader(p.admin.Relay.ConsumeDirectly), Limit: adminLimit},
		protocol.InvokeBrokerToGetConsumerStatus: {Handler: handler.WithHeader(p.admin.Relay.ConsumerStatus), Limit: adminLimit},

		protocol.UpdateAndCreateTopic:         {Handler: handler.WithHeader(p.admin.Topics.Update), Limit: adminLimit},
		protocol.UpdateAndCreateTopicList:     {Handler: p.admin.Topics.UpdateList, Limit: adminLimit},
		protocol.DeleteTopicInBroker:          {Handler: handler.WithHeader(p.admin.Topics.Delete), Limit: adminLimit},
		protocol.GetAllTopicConfig:            {Handler: handler.WithHeader(p.admin.Topics.All), Limit: adminLimit},
		protocol.GetTopicConfig:               {Handler: handler.WithHeader(p.admin.Topics.Config), Limit: adminLimit},
		protocol.GetSystemTopicListFromBroker: {Handler: p.admin.Topics.System, Limit: adminLimit},

		protocol.UpdateAndCreateSubscriptionGroup:     {Handler: p.admin.Groups.Update, Limit: adminLimit},
		protocol.UpdateAndCreateSubscriptionGroupList: {Handler: p.admin.Groups.UpdateList, Limit: adminLimit},
		protocol.GetAllSubscriptionGroupConfig:        {Handler: handler.WithHeader(p.admin.Groups.All), Limit: adminLimit},
		protocol.DeleteSubscriptionGroup:              {Handler: handler.WithHeader(p.admin.Groups.Delete), Limit: adminLimit},
		protocol.GetSubscriptionGroupConfig:           {Handler: handler.WithHeader(p.admin.Groups.Config), Limit: adminLimit},

		protocol.GetTopicStatsInfo:     {Handler: handler.WithHeader(p.admin.Lag.TopicStats), Limit: adminLimit},
		protocol.GetConsumeStats:       {Handler: handler.WithHeader(p.admin.Lag.OfGroup), Limit: adminLimit},
		protocol.GetBrokerConsumeStats: {Handler: handler.WithHeader(p.admin.Lag.OfAllGroups), Limit: 1},
		protocol.QueryConsumeTimeSpan:  {Handler: handler.WithHeader(p.admin.Lag.TimeSpans), Limit: adminLimit},
		protocol.QueryCorrectionOffset: {Handler: handler.WithHeader(p.admin.Lag.CorrectionOffsets), Limit: adminLimit},
		protocol.ViewBrokerStatsData:   {Handler: handler.WithHeader(p.admin.Lag.Statistic), Limit: adminLimit},

		protocol.InvokeBrokerToResetOffset: {Handler: handler.WithHeader(p.admin.Reset.Offsets), Limit: adminLimit},
		protocol.CloneGroupOffset:          {Handler: handler.WithHeader(p.admin.Reset.Clone), Limit: adminLimit},

		protocol.QueryTopicConsumeByWho:      {Handler: handler.WithHeader(p.admin.Subscriptions.GroupsOfTopic), Limit: adminLimit},
		protocol.QueryTopicsByConsumer:       {Handler: handler.WithHeader(p.admin.Subscriptions.TopicsOfGroup), Limit: adminLimit},
		protocol.QuerySubscriptionByConsumer: {Handler: handler.WithHeader(p.admin.Subscriptions.Get), Limit: adminLimit},
		protocol.UpdateAndGetGroupForbidden:  {Handler: handler.WithHeader(p.admin.Subscriptions.Forbid), Limit: adminLimit},
		protocol.QueryConsumeQueue:           {Handler: handler.WithHeader(p.admin.Subscriptions.QueueEntries), Limit: adminLimit},

		protocol.GetBrokerRuntimeInfo: {Handler: p.info.runtimeInfo, Limit: adminLimit},
		protocol.GetBrokerConfig:      {Handler: p.info.config, Limit: adminLimit},
		protocol.UpdateBrokerConfig:   {Handler: p.settings.update, Limit: adminLimit},

		protocol.CleanExpiredConsumeQueue: {Handler: p.admin.Cleanup.Expired, Limit: adminLimit},
		protocol.DeleteExpiredCommitLog:   {Handler: p.admin.Cleanup.Expired, Limit: adminLimit},
		protocol.CleanUnusedTopic:         {Handler: p.admin.Cleanup.UnusedTopics, Limit: adminLimit},
	}
	announced := new(announcements)
	table[protocol.AnnounceEdge] = remoting.Route{Handler: announced.announce, Inline: true}
	maps.Copy(table, p.access.Routes()) // users and rules: 3001 to 3010
	if p.delays != nil {                // 45, 60, 61, 370
		maps.Copy(table, p.delays.routes())
	}
	if p.lander != nil { // 7301 to 7306, 7309 to 7321
		table[protocol.PutMessages] = remoting.Route{Handler: handler.WithHeader(p.lander.servePut)}
		table[protocol.ListCommands] = remoting.Route{Handler: p.commands.Serve, Limit: maxEdgeCalls}
		announced.edges = p.lander.edges
		maps.Copy(table, p.lander.routes())
		maps.Copy(table, edgeHandlers{p.lander.edges, p.lander.spool, p.access, p.admin.Groups}.routes())
		maps.Copy(table, managementHandlers{p.lander.edges, p.access, p.callRoutes}.routes())
		withholdQuotes(table, p.access, protocol.ListEdges, protocol.ListRollouts, protocol.ListAudit)
		maps.Copy(table, p.access.EnrollmentRoutes())
		table[protocol.EnrollEdge] = p.joins.Watch(table[protocol.EnrollEdge])
		maps.Copy(table, p.access.AdmissionRoutes(p.lander.edges))
	}
	refuse(table)
	p.consume.Offsets.TranslateStatic(table)
	table[protocol.UpdateAndCreateStaticTopic] = remoting.Route{Refusal: "a sidecar has no static topics: create them on the upstream brokers"}
	if p.lander != nil {
		table[protocol.UpdateAndCreateStaticTopic] = remoting.Route{Handler: handler.WithHeader(p.admin.Topics.UpdateStatic), Limit: adminLimit}
	}
	if p.info != nil && p.info.options.Replication != nil { // 906, 907
		maps.Copy(table, p.info.replicaRoutes())
	}
	maps.Copy(table, more)
	return table
}

// stamps are the properties that an engine sets on every single message.
func stamps(cluster string) []byte {
	s := message.AppendProperty(nil, message.PropertyMessageRegion, defaultRegion)
	s = message.AppendProperty(s, message.PropertyTraceOn, "true")
	return message.AppendProperty(s, message.PropertyCluster, cluster)
}
