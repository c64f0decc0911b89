package broker

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/broker/retry"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// messagesStranded is reported when delayed or transactional messages of a static topic could not reach their queue's new broker. The log has their ids.
var messagesStranded = health.Kind{Code: "messages-stranded", Severity: health.Degraded,
	Fix: "Read them from the topic's old queue on this broker and send them again. Then run 'sluice status dismiss'."}

// placeReleased finds a current queue for a delayed or transactional message of a static topic, because consumers
// that have passed the end of an old physical queue do not return to it. It reports whether the message is still to
// be stored here. If the release fails or the power is cut after another broker has stored it, it is sent again.
func (s *staging) placeReleased(mapping *topics.Mapping) (here bool) {
	m := &s.message
	if id, _ := mapping.Logical(m.QueueID, 0); id >= 0 {
		return true
	}
	if queue, err := mapping.WriteQueue(-1); err == nil {
		m.QueueID = queue
		return true
	}
	err := s.leaders.send(mapping, m)
	if err != nil {
		s.log.Error("cannot pass a message to the new leader of its queue; storing it in the old queue, which consumers may have passed",
			"topic", m.Topic, "queue", m.QueueID, "id", m.ID(), "err", err)
		s.spool.State().Report(messagesStranded.Problemf(m.Topic,
			"delayed or transactional messages of the static topic %s are in a queue that has moved, and consumers may miss them; the log has their ids", m.Topic))
		s.spool.State().Save()
	}
	return err != nil
}

// leaderSender sends messages to the brokers that lead the queues of static topics.
type leaderSender struct {
	routes *routing.Routes
	// silent is when a leader last timed out. Other releases wait for each attempt, so there is none for a while.
	silent atomic.Pointer[time.Time]
}

// send stores m in the logical queue that its physical one was part of, or else in any.
func (l *leaderSender) send(mapping *topics.Mapping, m *message.Message) error {
	if at := l.silent.Load(); at != nil && time.Since(*at) < routing.ForwardTimeout {
		return errors.New("the leader has not responded a moment ago")
	}
	ctx, cancel := context.WithTimeout(context.Background(), routing.ForwardTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { l.silent.Store(new(time.Now())) })()
	route, err := l.routes.Lookup(ctx, m.Topic)
	if err != nil {
		return err
	}
	if len(route.Leaders) == 0 {
		return errors.New("the route has no leader")
	}
	queue := route.Leaders[max(0, slices.IndexFunc(route.Leaders, func(q protocol.MessageQueue) bool {
		return slices.ContainsFunc(mapping.HostedQueues[q.QueueID], func(item protocol.LogicQueueMappingItem) bool {
			return item.BrokerName == mapping.BrokerName && item.QueueID == m.QueueID
		})
	}))]
	req := protocol.NewRequest(protocol.SendMessage, &protocol.SendMessageRequest{
		ProducerGroup: []byte(mapping.BrokerName), Topic: []byte(m.Topic), DefaultTopic: []byte(m.Topic), QueueID: queue.QueueID,
		SysFlag: int32(m.SysFlag &^ message.TransactionMask), BornTimestamp: m.BornTimestamp, Flag: m.Flag, Properties: withoutWait(m),
	}, m.Body)
	req.Coding = protocol.Binary
	resp, err := l.routes.Call(ctx, route.Broker(queue.BrokerName).Address, req)
	if err != nil {
		return err
	}
	return resp.Err()
}

// withoutWait returns the properties of a message that is due. A committed one may still have its delay ahead.
func withoutWait(m *message.Message) []byte {
	if new(traits).scan(0, m.Properties).delayed {
		if _, waited := m.Property(message.PropertyTimerOutMillis); !waited {
			return retry.Keep(nil, m.Properties)
		}
	}
	return retry.Strip(nil, m.Properties)
}
