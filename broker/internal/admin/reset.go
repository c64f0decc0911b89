package admin

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/internal/live"
	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/pop"
	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// Reset serves the requests that move the offsets of a group.
type Reset struct {
	broker  string
	topics  *topics.Table
	groups  *groups.Table
	clients *clients.Table
	offsets *offsets.Table
	pops    *pop.Service
	spool   *spool.Spool
	// With live.ResetOnBroker, the broker sets the offsets and redirects the next pulls. Without it, the consumers get
	// request 220, as from brokers before RocketMQ 5.
	live *live.Settings
	log  *slog.Logger
}

// Offsets resets a group's offsets in a topic to a time or an offset (222), and returns the new ones.
func (r *Reset) Offsets(_ context.Context, _ *remoting.Conn, req *protocol.Command, h *protocol.ResetOffsetRequest) (*protocol.Command, error) {
	topic, ok := r.topics.Get(h.Topic)
	if !ok {
		return nil, protocol.Errorf(protocol.TopicNotExist, "Topic %s does not exist", h.Topic)
	}
	if _, ok := r.groups.Get(h.Group); !ok {
		return nil, protocol.Errorf(protocol.SubscriptionGroupNotExist, "Group %s does not exist", h.Group)
	}
	targets, err := r.targets(topic, h)
	if err != nil {
		return nil, err
	}
	members, online := r.clients.Group(h.Group)
	onBroker := r.live.ResetOnBroker.Load() || online && members.ConsumeType == protocol.ConsumePop // pop consumers have no offsets to move
	if onBroker {
		err = r.resetOnBroker(h.Group, map[string]map[int32]int64{topic.Name: targets})
	} else {
		err = r.resetOnConsumers(h, targets, req.Language)
	}
	if err != nil {
		return nil, err
	}
	r.log.Info("offsets reset", "topic", h.Topic, "group", h.Group, "timestamp", h.Timestamp, "queues", len(targets), "by members", !onBroker)
	return protocol.NewJSONResponse(nil, protocol.ResetOffsetBody{OffsetTable: r.offsetTable(topic.Name, targets)})
}

// targets returns the new offsets for a request, by queue id.
func (r *Reset) targets(topic *topics.Topic, h *protocol.ResetOffsetRequest) (map[int32]int64, error) {
	targets := map[int32]int64{}
	byTime := func(q *spool.Queue) (err error) {
		targets[q.ID()] = q.Max()
		if h.Timestamp >= 0 {
			targets[q.ID()], err = r.spool.SearchByTime(q, h.Timestamp, false)
		}
		return err
	}
	id := h.QueueID.Or(-1)
	if id < 0 {
		for id := range topic.ReadQueueNums {
			if err := byTime(r.spool.Queue(topic.Name, id)); err != nil {
				return nil, err
			}
		}
		return targets, nil
	}
	if id >= topic.ReadQueueNums {
		return nil, protocol.Errorf(protocol.InvalidParameter, "queueId[%d] is illegal, topic[%s] has %d queues", id, topic.Name, topic.ReadQueueNums)
	}
	q := r.spool.Queue(topic.Name, id)
	offset := h.Offset.Or(-1)
	switch low, high := q.Min(), q.Max(); {
	case offset == -1:
		return targets, byTime(q)
	case offset < low || offset > high:
		return nil, protocol.Errorf(protocol.SystemError, "Target offset %d not in consume queue range [%d-%d]", offset, low, high)
	}
	targets[id] = offset
	return targets, nil
}

func (r *Reset) offsetTable(topic string, targets map[int32]int64) map[protocol.MessageQueue]int64 {
	byQueue := make(map[protocol.MessageQueue]int64, len(targets))
	for id, offset := range targets {
		byQueue[protocol.MessageQueue{BrokerName: r.broker, QueueID: id, Topic: topic}] = offset
	}
	return byQueue
}

// resetOnBroker sets a group's offsets, given by topic and queue id, durably with one save. It then wakes the long
// polls, so that waiting consumers are redirected.
func (r *Reset) resetOnBroker(group string, targets map[string]map[int32]int64) error {
	for topic, queues := range targets {
		for id, offset := range queues {
			if old, _ := r.offsets.Query(topic, group, id); offset >= old {
				r.pops.Drop(topic, group, id) // the operator skips these messages
			}
			if err := r.offsets.Reset(topic, group, id, offset); err != nil {
				return err
			}
		}
	}
	if err := r.offsets.Save(); err != nil {
		return err
	}
	for topic, queues := range targets {
		for id := range queues {
			r.spool.Queue(topic, id).Wake()
		}
	}
	return nil
}

// resetOnConsumers sends the offsets to every consumer of the group. Unless the request forces it, no offset moves forward.
func (r *Reset) resetOnConsumers(h *protocol.ResetOffsetRequest, targets map[int32]int64, toolLanguage protocol.Language) error {
	committed := r.offsets.Queues(h.Topic, h.Group)
	for _, id := range slices.Sorted(maps.Keys(targets)) {
		at, ok := committed[id]
		if !ok {
			return protocol.Errorf(protocol.SystemError, "The consumer group <%s> has read nothing of queue %d of %s", h.Group, id, h.Topic)
		}
		if !h.IsForce {
			targets[id] = min(targets[id], at)
		}
	}
	members := r.clients.Connected(h.Group)
	if len(members) == 0 {
		return protocol.Errorf(protocol.ConsumerNotOnline, "Consumer not online, so can not reset offset, Group: %s Topic: %s Timestamp: %d",
			h.Group, h.Topic, h.Timestamp)
	}
	body, err := r.clientResetBody(h.Topic, targets, toolLanguage)
	if err != nil {
		return err
	}
	for id := range targets {
		r.offsets.Fence(h.Topic, h.Group, id)
	}
	if err := r.offsets.Save(); err != nil {
		return err
	}
	push := protocol.NewRequest(protocol.ResetConsumerClientOffset, &protocol.ResetOffsetRequest{Group: h.Group, Topic: h.Topic, Timestamp: h.Timestamp}, body)
	for _, m := range members {
		if err := m.Conn.OneWay(push); err != nil {
			r.log.Warn("cannot send a consumer its new offsets", "group", h.Group, "client", m.ClientID, "err", err)
		}
	}
	return nil
}

// clientResetBody returns the body of request 220. C++ consumers need their own format, and their operators use a C++ tool.
func (r *Reset) clientResetBody(topic string, targets map[int32]int64, toolLanguage protocol.Language) ([]byte, error) {
	if toolLanguage != protocol.LanguageCPP {
		return protocol.Marshal(protocol.ResetOffsetBody{OffsetTable: r.offsetTable(topic, targets)})
	}
	var list protocol.ResetOffsetList
	for _, id := range slices.Sorted(maps.Keys(targets)) {
		list.OffsetTable = append(list.OffsetTable, protocol.QueueOffset{BrokerName: r.broker, Topic: topic, QueueID: id, Offset: targets[id]})
	}
	return protocol.Marshal(list)
}

// Clone copies the offsets of one group to another (314).
func (r *Reset) Clone(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.CloneGroupOffsetRequest) (*protocol.Command, error) {
	group, err := r.groups.Ensure(h.DestGroup)
	if err != nil {
		return nil, err
	}
	names := []string{h.Topic}
	if strings.TrimSpace(h.Topic) == "" {
		names = r.offsets.Topics(h.SrcGroup)
	}
	targets := map[string]map[int32]int64{}
	for _, name := range names {
		topic, ok := r.topics.Get(name)
		if !ok || !h.Offline && query.Unsubscribed(r.clients, h.SrcGroup, name) {
			continue
		}
		targets[topic.Name] = r.offsets.Queues(topic.Name, h.SrcGroup)
	}
	return handler.Result(r.resetOnBroker(group.Name, targets))
}
