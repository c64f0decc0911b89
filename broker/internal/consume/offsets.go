package consume

import (
	"context"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// positions answers what is asked about offsets: those of groups (14 and 15)
// and those of queues (29 to 32).
type Offsets struct {
	topics  *topics.Table
	groups  *groups.Table
	offsets *offsets.Table
	commits *commits
	spool   *spool.Spool
	brokers *routing.Routes
	window  MemoryWindow

	retainedFrom func(group string, q *spool.Queue) (int64, bool) // Options.RetainedFrom
}

// queue finds a queue that a request names, checked against its topic.
func (p *Offsets) queue(topicName string, id int32) (*spool.Queue, error) {
	topic, ok := p.topics.Get(topicName)
	if !ok {
		return nil, protocol.Errorf(protocol.TopicNotExist, "topic[%s] not exist, apply first please!", topicName)
	}
	if limit := max(topic.ReadQueueNums, topic.WriteQueueNums); id < 0 || id >= limit {
		return nil, protocol.Errorf(protocol.InvalidParameter, "queueId[%d] is illegal, topic[%s] has %d queues", id, topicName, limit)
	}
	return p.spool.Queue(topic.Name, id), nil
}

func offsetAnswer(offset int64) (*protocol.Command, error) {
	return protocol.NewResponse(protocol.Success, "", &protocol.OffsetResponse{Offset: offset}, nil), nil
}

// Committed answers 14. A group that has no offset on a queue whose first
// message is still at hand begins at 0: a message that arrives while a new
// consumer starts would else fall between its two questions. When the offsets were lost, a group
// begins again at the oldest message.
func (p *Offsets) Committed(_ context.Context, conn *remoting.Conn, _ *protocol.Command, h *protocol.QueryConsumerOffsetRequest) (*protocol.Command, error) {
	if offset, ok := p.offsets.Query(h.Topic, h.ConsumerGroup, h.QueueID); ok {
		return offsetAnswer(offset)
	}
	var inherited int64 // an edge with a new id must not run the commands that its host has run
	for _, group := range access.FormerGroups(conn, h.ConsumerGroup) {
		offset, _ := p.offsets.Query(h.Topic, group, h.QueueID)
		inherited = max(inherited, offset)
	}
	if inherited > 0 {
		return offsetAnswer(inherited)
	}
	queue, err := p.queue(h.Topic, h.QueueID)
	if p.retainedFrom != nil && err == nil {
		if offset, retained := p.retainedFrom(h.ConsumerGroup, queue); retained {
			return offsetAnswer(offset)
		}
	}
	if err == nil && p.offsets.Lost() {
		// Messages twice are better than messages never.
		return offsetAnswer(queue.Min())
	}
	if err == nil && h.SetZeroIfNotFound.Or(true) && queue.Min() <= 0 && (queue.Max() == 0 || p.window.HasQueueStart(queue)) {
		return offsetAnswer(0)
	}
	return nil, protocol.Errorf(protocol.QueryNotFound, "Not found, V3_0_6_SNAPSHOT maybe this group consumer boot first")
}

// Commit answers 15.
func (p *Offsets) Commit(_ context.Context, conn *remoting.Conn, req *protocol.Command, h *protocol.UpdateConsumerOffsetRequest) (*protocol.Command, error) {
	if !p.groups.Admits(h.ConsumerGroup) {
		return nil, protocol.Errorf(protocol.SubscriptionGroupNotExist, "Group %s not exist!", h.ConsumerGroup)
	}
	queue, err := p.queue(h.Topic, h.QueueID)
	if err != nil {
		return nil, err
	}
	epoch, err := queueepoch.Of(req)
	if err != nil {
		return nil, err
	}
	_, known := p.offsets.Query(h.Topic, h.ConsumerGroup, h.QueueID)
	if err := p.commits.store(conn, req, epoch, h.ConsumerGroup, queue, h.CommitOffset); err != nil {
		return nil, err
	}
	if !known {
		// Losing a later commit repeats messages. Losing the first lets the group start again at the end, and skip some.
		p.offsets.SaveSoon()
	}
	remark := ""
	if p.offsets.ResetWaits(h.Topic, h.ConsumerGroup, h.QueueID) {
		remark = "Offset has been previously reset"
	}
	return protocol.NewResponse(protocol.Success, remark, nil, nil), nil
}

// Search answers 29.
func (p *Offsets) Search(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.SearchOffsetRequest) (*protocol.Command, error) {
	queue, err := p.queue(h.Topic, h.QueueID)
	if err != nil {
		return nil, err
	}
	at, err := p.spool.SearchByTime(queue, h.Timestamp, h.BoundaryType == "UPPER")
	if err != nil {
		return nil, err
	}
	return offsetAnswer(at)
}

// Max answers 30.
func (p *Offsets) Max(_ context.Context, _ *remoting.Conn, req *protocol.Command, h *protocol.GetMaxOffsetRequest) (*protocol.Command, error) {
	queue, err := p.queue(h.Topic, h.QueueID)
	if err != nil {
		return nil, err
	}
	resp, err := offsetAnswer(queue.Max())
	if _, asked := req.Fields.Get(protocol.FieldClock); asked && err == nil {
		resp.AddField(protocol.FieldClock, strconv.FormatInt(time.Now().UnixMilli(), 10))
	}
	return resp, err
}

// Min answers 31.
func (p *Offsets) Min(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.GetMinOffsetRequest) (*protocol.Command, error) {
	queue, err := p.queue(h.Topic, h.QueueID)
	if err != nil {
		return nil, err
	}
	return offsetAnswer(queue.Min())
}

// EarliestStoreTime answers 32.
func (p *Offsets) EarliestStoreTime(_ context.Context, _ *remoting.Conn, _ *protocol.Command, h *protocol.GetEarliestMsgStoreTimeRequest) (*protocol.Command, error) {
	queue, err := p.queue(h.Topic, h.QueueID)
	if err != nil {
		return nil, err
	}
	return protocol.NewResponse(protocol.Success, "",
		&protocol.GetEarliestMsgStoreTimeResponse{Timestamp: p.spool.EarliestStoreTime(queue)}, nil), nil
}
