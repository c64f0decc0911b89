package broker

import (
	"bytes"

	"github.com/sluicemq/sluice/broker/delay"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// This file moves relayed HTTP requests to the queues of their edges and series; see Options.RequestQueue.
//
// A sidecar that sends over remoting finds lost messages by the end of the queue that it has selected. So each request
// that leaves that queue is replaced there by a placeholder, an empty record that is neither forwarded nor consumed.
// Placeholders follow their requests in the log, so a power cut never leaves one without its request.

// placeholderProperties begin the properties of a placeholder.
const placeholderProperties = delay.PropertyLocal + "\x01placeholder\x02"

// requestQueue returns RequestQueue, or else OriginQueue in that form, or nil.
func (o *Options) requestQueue() func(topic string, properties []byte) (int32, bool, error) {
	byEdge := o.OriginQueue
	if o.RequestQueue != nil || byEdge == nil {
		return o.RequestQueue
	}
	return func(topic string, properties []byte) (int32, bool, error) {
		edge := origin.Of(properties)
		if len(edge) == 0 {
			return 0, false, nil
		}
		return byEdge(topic, edge)
	}
}

// moveToOriginQueue gives a relayed request the queue of its edge and series, if there is one, and sets t.moved.
func (s *staging) moveToOriginQueue(m *message.Message, t *traits, o *stageOptions) error {
	if t.half || t.delayed || t.prioritized || o.kind == releasedMessage {
		return nil
	}
	id, ok, err := s.requestQueue(m.Topic, m.Properties)
	if err != nil {
		return protocol.Errorf(protocol.ServiceNotAvailable, "service not available now. %v", err)
	}
	if !ok || id == m.QueueID {
		return nil
	}
	if o.conn != nil {
		s.copies = append(s.copies, &message.Message{
			Topic: m.Topic, QueueID: m.QueueID, Properties: []byte(placeholderProperties),
			BornTimestamp: m.BornTimestamp, BornHost: m.BornHost, StoreHost: s.storeHost,
		})
	}
	m.QueueID, t.moved = id, true
	return nil
}

func isPlaceholder(v message.View) bool {
	return bytes.HasPrefix(v.Properties(), []byte(placeholderProperties))
}

// firstOffsetIn returns the offset of the first message or placeholder that an appended send has in a queue, or -1.
func (s *staging) firstOffsetIn(send *Send, queueID int32) int64 {
	for i := send.First; i < send.First+send.Count+send.Copies; i++ {
		q, _ := s.batch.Record(i)
		if q.ID() == queueID {
			return s.batch.Result(i).QueueOffset
		}
	}
	return -1
}
