package broker

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/broker/delay"
	"github.com/sluicemq/sluice/broker/internal/live"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// delays answers what is asked about delayed messages.
type delays struct {
	scheduler *delay.Scheduler
	topics    *topics.Table
	broker    string
	live      *live.Settings
	noRecall  bool
}

// routes are the requests that concern delayed messages.
func (d *delays) routes() remoting.Table {
	return remoting.Table{
		protocol.GetAllDelayOffset:  {Handler: d.levels, Limit: adminLimit},
		protocol.GetTimerCheckPoint: {Handler: d.checkPoint, Limit: adminLimit},
		protocol.GetTimerMetrics:    {Handler: d.metrics, Limit: adminLimit},
		protocol.RecallMessage:      {Handler: handler.WithHeader(d.recall), Limit: recallLimit},
	}
}

// recallLimit bounds the recalls under way: each waits for a flush.
const recallLimit = 1024

// levels answers 45: how far the delay levels are.
func (d *delays) levels(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
	body, err := d.scheduler.LevelOffsets()
	return protocol.NewResponse(protocol.Success, "", nil, body), err
}

// checkPoint answers 60: how far the timer is.
func (d *delays) checkPoint(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
	return protocol.NewResponse(protocol.Success, "", nil, d.scheduler.TimerCheckPoint()), nil
}

// metrics answers 61: how many messages of each topic the timer has.
func (d *delays) metrics(context.Context, *remoting.Conn, *protocol.Command) (*protocol.Command, error) {
	body, err := d.scheduler.TimerMetrics()
	return protocol.NewResponse(protocol.Success, "", nil, body), err
}

// recall answers 370: it takes a message back that waits for its time.
func (d *delays) recall(ctx context.Context, c *remoting.Conn, _ *protocol.Command, h *protocol.RecallMessageRequest) (*protocol.Command, error) {
	answer := &protocol.RecallMessageResponse{Region: defaultRegion}
	handle, err := d.checkRecall(h)
	if err == nil {
		answer.MsgID, err = handle.UniqueKey, d.recallHandle(ctx, c, handle)
	}
	if err != nil {
		answer.MsgID = ""
		return errcode.Response(err, answer), nil
	}
	return protocol.NewResponse(protocol.Success, "", answer, nil), nil
}

// checkRecall tells what a request names, or why it is refused.
func (d *delays) checkRecall(h *protocol.RecallMessageRequest) (handle message.RecallHandle, err error) {
	if d.noRecall {
		return handle, protocol.Errorf(protocol.NoPermission, "recall failed, operation is forbidden")
	}
	if !d.live.Writable() {
		return handle, protocol.Errorf(protocol.ServiceNotAvailable, "recall failed, broker service not available")
	}
	if _, ok := d.topics.Get(h.Topic); !ok {
		return handle, protocol.Errorf(protocol.TopicNotExist, "recall failed, the topic[%s] not exist", h.Topic)
	}
	handle, err = message.ParseRecallHandle(h.RecallHandle)
	switch {
	case err != nil:
		return handle, protocol.Errorf(protocol.IllegalOperation, "%v", err)
	case handle.Topic != h.Topic:
		return handle, protocol.Errorf(protocol.IllegalOperation, "recall failed, topic not match")
	case handle.Broker != d.broker:
		return handle, protocol.Errorf(protocol.IllegalOperation, "recall failed, the message is on broker %.100q", handle.Broker)
	}
	return handle, nil
}

func (d *delays) recallHandle(ctx context.Context, c *remoting.Conn, handle message.RecallHandle) error {
	outcome, err := d.scheduler.Recall(ctx, handle, time.Now(), c.RemoteAddr())
	switch {
	case errors.Is(err, spool.ErrNoIndex):
		return protocol.Errorf(protocol.SystemError, "recall failed, this broker keeps no index of keys (store.index is off)")
	case err != nil:
		return storeError(err)
	case outcome == delay.Delivered:
		return protocol.Errorf(protocol.IllegalOperation, "recall failed, the message was delivered already")
	case outcome == delay.Unknown:
		return protocol.Errorf(protocol.QueryNotFound, "recall failed, no such message waits")
	}
	return nil
}

// delayPolicy decides where a delayed message waits; see Options.ForwardDelayed and UpstreamDelays.
type delayPolicy struct {
	scheduler      *delay.Scheduler
	forward        bool
	upstreamDelays func(topic string) bool // may be nil
}

// apply readdresses m if it waits here. It returns a local copy, to be stored together with m, if
// m waits upstream. Messages of retry topics always wait here, because nothing forwards them.
func (p delayPolicy) apply(m *message.Message) (local *message.Message, err error) {
	switch {
	case p.waitsHere(m.Topic):
		return nil, p.scheduler.SetAside(m)
	case p.upstreamDelays == nil:
		return nil, nil
	}
	return p.scheduler.Accept(m, p.upstreamDelays(m.Topic) && p.scheduler.FitsTwice(m))
}

func (p delayPolicy) waitsHere(topic string) bool {
	return !p.forward || strings.HasPrefix(topic, message.RetryPrefix)
}

// delayTopics are the topics in which delayed messages wait.
func delayTopics(levels message.DelayLevels) []protocol.TopicConfig {
	return []protocol.TopicConfig{topics.ReadWrite(message.TopicSchedule, levels.Max()), topics.ReadWrite(message.TopicWheelTimer, 1)}
}

// recallHandleOf is what a producer can take a message back with that was set aside until
// a time, "" for others and for those of retry topics.
func recallHandleOf(broker, topic string, m *message.Message) string {
	if m.Topic != message.TopicWheelTimer || strings.HasPrefix(topic, message.RetryPrefix) {
		return ""
	}
	text, _ := message.Property(m.Properties, message.PropertyTimerOutMillis)
	out, _ := strconv.ParseInt(string(text), 10, 64)
	key, _ := message.Property(m.Properties, message.PropertyUniqueKey)
	h := message.RecallHandle{Topic: topic, Broker: broker, Time: out + 1, UniqueKey: string(key)}
	return string(h.AppendTo(nil))
}
