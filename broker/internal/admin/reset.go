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
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/internal/rocketmq/query"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// resetter moves groups to where operators want them: 222 and 314.
type Reset struct {
	broker  string
	topics  *topics.Table
	groups  *groups.Table
	clients *clients.Table
	offsets *offsets.Table
	pops    *pop.Service
	spool   *spool.Spool
	// live.ResetOnBroker has the broker set the offsets, and tell them to whoever pulls next.
	// Else the consumers are told to move (220), as by brokers before RocketMQ 5.
	live *live.Settings
	log  *slog.Logger
}

// Offsets answers 222.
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
	here := r.live.ResetOnBroker.Load() || online && members.ConsumeType == protocol.ConsumePop // pop consumers have no offsets to move
	if here {
		err = r.set(h.Group, map[string]map[int32]int64{topic.Name: targets})
	} else {
		err = r.tell(h, targets, req.Language)
	}
	if err != nil {
		return nil, err
	}
	r.log.Info("offsets reset", "topic", h.Topic, "group", h.Group, "timestamp", h.Timestamp, "queues", len(targets), "by members", !here)
	return protocol.NewJSONResponse(nil, protocol.ResetOffsetBody{OffsetTable: r.table(topic.Name, targets)})
}

// targets finds the offsets that a request means, by queue.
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

func (r *Reset) table(topic string, targets map[int32]int64) map[protocol.MessageQueue]int64 {
	table := make(map[protocol.MessageQueue]int64, len(targets))
	for id, offset := range targets {
		table[protocol.MessageQueue{BrokerName: r.broker, QueueID: id, Topic: topic}] = offset
	}
	return table
}

// set changes the offsets in some topics here, durably with one save, and has held pulls
// answered, so that consumers that wait for messages learn of it.
func (r *Reset) set(group string, targets map[string]map[int32]int64) error {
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
			r.spool.Queue(topic, id).Call()
		}
	}
	return nil
}

// tell sends the offsets to every consumer of the group. Unless the request forces it, no
// queue goes forward.
func (r *Reset) tell(h *protocol.ResetOffsetRequest, targets map[int32]int64, asker protocol.Language) error {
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
	body, err := r.pushBody(h.Topic, targets, asker)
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
			r.log.Warn("a consumer is not told of its new offsets", "group", h.Group, "client", m.ClientID, "err", err)
		}
	}
	return nil
}

// pushBody is what consumers are sent. Operators of C++ clients ask with a C++ tool.
func (r *Reset) pushBody(topic string, targets map[int32]int64, asker protocol.Language) ([]byte, error) {
	if asker != protocol.LanguageCPP {
		return protocol.Marshal(protocol.ResetOffsetBody{OffsetTable: r.table(topic, targets)})
	}
	var list protocol.ResetOffsetList
	for _, id := range slices.Sorted(maps.Keys(targets)) {
		list.OffsetTable = append(list.OffsetTable, protocol.QueueOffset{BrokerName: r.broker, Topic: topic, QueueID: id, Offset: targets[id]})
	}
	return protocol.Marshal(list)
}

// Clone answers 314: one group goes on where another is.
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
	return handler.Result(r.set(group.Name, targets))
}
