package admin

import (
	"context"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/broker/stats"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// Lag serves the requests about the ranges of queues and the progress of groups. It changes nothing.
type Lag struct {
	broker  string
	store   *query.Store
	access  *access.Control
	missed  *missed.Table
	unread  UnreadCounter // nil at a standby
	address func() string
	now     func() time.Time
}

// AllOffsets returns the offsets of all groups (43), for the group commands and for a broker that replicates this one.
func (l *Lag) AllOffsets(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	if names, selected := req.Fields.Get(FieldTopics); selected {
		return protocol.NewJSONResponse(nil, l.subscribers(strings.Fields(string(names))))
	}
	if edge, asked := req.Fields.Get(protocol.FieldUnreadOfEdge); asked && l.unread != nil {
		return unreadResponse(l.unread.OfEdge(string(edge))), nil
	}
	table, version := l.store.Offsets.Snapshot()
	unacknowledged := map[string]map[int32]int64{}
	for key := range table {
		topic, group, _ := strings.Cut(key, "@")
		if sum, byQueue := l.store.Unacknowledged(group, topic); sum > 0 {
			unacknowledged[key] = byQueue
		}
	}
	return protocol.NewJSONResponse(nil, protocol.ConsumerOffsetSerializeWrapper{
		DataVersion: &version, OffsetTable: table, Unacknowledged: unacknowledged, Addressed: l.addressed(table),
	})
}

// addressed returns the lag of those groups in a table of offsets that get only some commands of a topic.
func (l *Lag) addressed(table map[string]map[int32]int64) map[string]map[int32]int64 {
	store, lags := l.store.CaughtUp(), map[string]map[int32]int64{}
	for key, queues := range table {
		topic, group, _ := strings.Cut(key, "@")
		for id := range queues {
			q := store.Spool.LookupQueue([]byte(topic), id)
			if q == nil {
				continue
			}
			if b, ok := store.Addressed(group, q); ok {
				if lags[key] == nil {
					lags[key] = map[int32]int64{}
				}
				lags[key][id] = b.Messages
			}
		}
	}
	return lags
}

// FieldTopics limits request 43 to some topics, with spaces between them. The response is then a Subscribers.
const FieldTopics = "sluiceTopics"

// Subscribers are the groups that have offsets in some topics, by "topic@group". Apache's brokers and earlier releases
// send the offsets of all topics, and no terms.
type Subscribers struct {
	Offsets map[string]map[int32]int64 `json:"offsetTable"`
	Terms   map[string]missed.Terms    `json:"termsTable"`
}

func (l *Lag) subscribers(names []string) Subscribers {
	found := Subscribers{map[string]map[int32]int64{}, map[string]missed.Terms{}}
	for _, topic := range names {
		for _, group := range l.store.Offsets.Groups(topic) {
			if _, exists := l.store.Groups.Get(group); !exists { // Apache's tools delete a group and leave its offsets
				continue
			}
			found.Offsets[topic+"@"+group] = l.store.Offsets.Queues(topic, group)
			found.Terms[topic+"@"+group] = l.missed.Subscribe(topic, group).Terms()
		}
	}
	return found
}

// TopicStats returns the offset range of each queue of a topic, and the topic's send rate (202).
func (l *Lag) TopicStats(_ context.Context, _ *remoting.Conn, req *protocol.Command, h *protocol.TopicRequest) (*protocol.Command, error) {
	if _, asked := req.Fields.Get(protocol.FieldUnread); asked && l.unread != nil {
		n, err := l.unread.OfTopic(h.Topic)
		if err != nil {
			return nil, err
		}
		return unreadResponse(n), nil
	}
	topic, err := l.store.Topic(h.Topic)
	if err != nil {
		return nil, err
	}
	table := protocol.TopicStatsTable{OffsetTable: map[protocol.MessageQueue]protocol.TopicOffset{}, TopicPutTPS: l.store.Stats.StoreRate(topic.Name)}
	for id, offsets := range l.store.Ranges(topic) {
		table.OffsetTable[l.queue(topic, int32(id))] = offsets
	}
	return protocol.NewJSONResponse(nil, table)
}

func unreadResponse(messages int64) *protocol.Command {
	resp := handler.Success()
	resp.AddField(protocol.FieldUnread, strconv.FormatInt(messages, 10))
	return resp
}

func (l *Lag) queue(topic *topics.Topic, id int32) protocol.MessageQueue {
	return protocol.MessageQueue{BrokerName: l.broker, QueueID: id, Topic: topic.Name}
}

// OfGroup returns a group's progress (208). An unknown group has consumed nothing, which is no error.
func (l *Lag) OfGroup(_ context.Context, conn *remoting.Conn, req *protocol.Command, h *protocol.GetConsumeStatsRequest) (*protocol.Command, error) {
	total := protocol.ConsumeStats{OffsetTable: map[protocol.MessageQueue]protocol.OffsetWrapper{}}
	for _, name := range l.requestedTopics(h) {
		if h.TopicList != "" { // access control has not checked the topics in the list
			if err := l.access.MayRead(conn, req, []byte(name)); err != nil {
				return nil, err
			}
		}
		if topic, ok := l.store.Topics.Get(name); ok {
			l.addPositions(&total, topic, h.ConsumerGroup, topic.ReadQueueNums)
			l.markUnread(&total, topic, h.ConsumerGroup)
		}
	}
	return protocol.NewJSONResponse(nil, total)
}

// markUnread sets the consumer offset to -1 in the physical queues of a static topic in which the group has not
// committed. Apache's tools then look at the older items.
func (l *Lag) markUnread(total *protocol.ConsumeStats, topic *topics.Topic, group string) {
	if topic.Mapping == nil {
		return
	}
	for id := range topic.ReadQueueNums {
		if _, ok := l.store.Offsets.Query(topic.Name, group, id); !ok {
			at := total.OffsetTable[l.queue(topic, id)]
			at.ConsumerOffset = -1
			total.OffsetTable[l.queue(topic, id)] = at
		}
	}
}

// requestedTopics returns the topics in the list of a request. Without a list it returns the named topic, or else all
// that the group has consumed, except those to which the group no longer subscribes.
func (l *Lag) requestedTopics(h *protocol.GetConsumeStatsRequest) []string {
	if list := strings.FieldsFunc(h.TopicList, func(r rune) bool { return r == ';' }); len(list) > 0 {
		slices.Sort(list)
		return slices.Compact(list) // each repeat would cost a pass over the queues of its topic
	}
	names := []string{h.Topic}
	if strings.TrimSpace(h.Topic) == "" {
		names = l.store.Offsets.Topics(h.ConsumerGroup)
	}
	return l.store.Subscribed(h.ConsumerGroup, names)
}

// addPositions adds a group's pull rate and its position in each queue of a topic to total.
func (l *Lag) addPositions(total *protocol.ConsumeStats, topic *topics.Topic, group string, queues int32) {
	total.ConsumeTPS += l.store.Stats.PullRate(topic.Name, group)
	for id := range queues {
		total.OffsetTable[l.queue(topic, id)] = l.store.Position(group, topic.Name, id)
	}
}

// maxLagQueues limits the queues in a response to 317. More would not fit a frame.
const maxLagQueues = 80_000

// OfAllGroups returns the progress of all groups (317).
func (l *Lag) OfAllGroups(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.GetBrokerConsumeStatsRequest) (*protocol.Command, error) {
	list := protocol.ConsumeStatsList{BrokerAddr: l.address()}
	consumed, queues := l.store.Offsets.TopicsByGroup(), 0
	for _, group := range slices.Sorted(maps.Keys(l.store.Groups.Snapshot().Groups)) {
		byTopic := []protocol.ConsumeStats{}
		for _, name := range l.store.Subscribed(group, consumed[group]) {
			topic, ok := l.store.Topics.Get(name)
			if !ok || h.IsOrder && !topic.Order {
				continue
			}
			ofTopic := protocol.ConsumeStats{OffsetTable: map[protocol.MessageQueue]protocol.OffsetWrapper{}}
			l.addPositions(&ofTopic, topic, group, topic.WriteQueueNums)
			for _, at := range ofTopic.OffsetTable {
				list.TotalDiff += at.BrokerOffset - at.ConsumerOffset
				list.TotalInflightDiff += at.PullOffset - at.ConsumerOffset
			}
			queues += len(ofTopic.OffsetTable)
			if queues > maxLagQueues {
				return nil, protocol.Errorf(protocol.SystemError, "groups read more than %d queues here: ask for one group at a time (208)", maxLagQueues)
			}
			byTopic = append(byTopic, ofTopic)
		}
		list.ConsumeStatsList = append(list.ConsumeStatsList, map[string][]protocol.ConsumeStats{group: byTopic})
	}
	return protocol.NewJSONResponse(nil, list)
}

// TimeSpans returns the store times of the oldest, the newest and the last consumed message in each queue of a topic,
// and the age of the group's next message (303).
func (l *Lag) TimeSpans(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.GroupTopicRequest) (*protocol.Command, error) {
	topic, err := l.store.Topic(h.Topic)
	if err != nil {
		return nil, err
	}
	spans := protocol.ConsumeTimeSpans{}
	committed := l.store.Offsets.Queues(topic.Name, h.Group)
	for id := range topic.WriteQueueNums {
		span := protocol.QueueTimeSpan{MessageQueue: l.queue(topic, id), MinTimeStamp: -1, MaxTimeStamp: -1, ConsumeTimeStamp: -1}
		if q := l.store.Spool.LookupQueue([]byte(topic.Name), id); q != nil {
			span.MinTimeStamp, span.MaxTimeStamp = l.store.Spool.EarliestStoreTime(q), l.store.Spool.StoreTime(q, q.Max()-1)
			span.ConsumeTimeStamp = span.MinTimeStamp
			if committed[id] > 0 {
				span.ConsumeTimeStamp = l.store.Spool.StoreTime(q, committed[id]-1)
			}
			if next := l.store.Spool.StoreTime(q, l.store.QueueLag(h.Group, topic.Name, id).From); next >= 0 {
				span.DelayTime = max(l.now().UnixMilli()-next, 0)
			}
		}
		span.MinTimeStampStr, span.MaxTimeStampStr = formatTime(span.MinTimeStamp), formatTime(span.MaxTimeStamp)
		span.ConsumeTimeStampStr = formatTime(span.ConsumeTimeStamp)
		spans.ConsumeTimeSpanSet = append(spans.ConsumeTimeSpanSet, span)
	}
	return protocol.NewJSONResponse(nil, spans)
}

// formatTime formats a time in ms since 1970 as Apache's tools do, with a colon before the milliseconds.
func formatTime(ms int64) string {
	text := time.UnixMilli(ms).Format("2006-01-02#15:04:05.000")
	return text[:19] + ":" + text[20:]
}

// CorrectionOffsets returns the smallest offset that any group has committed in each queue (308). It is math.MaxInt64
// where the group to compare with is behind all others.
func (l *Lag) CorrectionOffsets(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.QueryCorrectionOffsetRequest) (*protocol.Command, error) {
	excluded := strings.Split(h.FilterGroups, ",")
	slices.Sort(excluded)
	smallest := map[int32]int64{}
	for _, group := range l.store.Offsets.Groups(h.Topic) {
		if _, isExcluded := slices.BinarySearch(excluded, group); isExcluded {
			continue
		}
		for id, offset := range l.store.Offsets.Queues(h.Topic, group) {
			q := l.store.Spool.LookupQueue([]byte(h.Topic), id)
			if old, ok := smallest[id]; (!ok || offset < old) && (q == nil || offset >= q.Min()) {
				smallest[id] = offset
			}
		}
	}
	for id, offset := range l.store.Offsets.Queues(h.Topic, h.CompareGroup) {
		if least, ok := smallest[id]; ok && least > offset {
			smallest[id] = math.MaxInt64
		}
	}
	return protocol.NewJSONResponse(nil, protocol.CorrectionOffsets{CorrectionOffsets: smallest})
}

// Statistic returns one named statistic over the last minute, hour and day (315).
func (l *Lag) Statistic(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.ViewBrokerStatsDataRequest) (*protocol.Command, error) {
	sum, ok := l.store.Stats.Lookup(h.StatsName, h.StatsKey)
	if !ok { // Apache's exporter recognizes this text
		return nil, protocol.Errorf(protocol.SystemError, "The stats <%s> <%s> not exist", h.StatsName, h.StatsKey)
	}
	item := func(f stats.Figure) protocol.BrokerStatsItem {
		return protocol.BrokerStatsItem{Sum: f.Sum, TPS: f.Rate, AvgPt: f.PerCall}
	}
	return protocol.NewJSONResponse(nil, protocol.BrokerStatsData{
		StatsMinute: item(sum.Minute), StatsHour: item(sum.Hour), StatsDay: item(sum.Day),
	})
}
