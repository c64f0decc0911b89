//go:build failover

package failover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/cluster"
)

// exchange sends one request from the client's host, and returns the response whatever its code.
func (s *trial) exchange(address string, code protocol.RequestCode, h protocol.Header, body []byte) (*protocol.Command, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), harness.Patience)
	defer cancel()
	conn, err := s.Client.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	return harness.Exchange(conn, protocol.NewRequest(code, h, body))
}

// tellMaster repeats a request until a master accepts it, and returns that master and its response.
func (s *trial) tellMaster(code protocol.RequestCode, h protocol.Header, body []byte) (master *cluster.Node, response *protocol.Command) {
	s.t.Helper()
	s.Await("the success of "+code.String(), func() (err error) {
		master = s.Master()
		if response, err = s.exchange(master.RocketMQ, code, h, body); err != nil {
			return err
		}
		return response.Err()
	})
	return master, response
}

// send sends a message to the first queue of a topic, and returns its offset. A retry may store it twice.
func (s *trial) send(topic, body string, properties []byte) int64 {
	s.t.Helper()
	_, response := s.tellMaster(protocol.SendMessageV2, &protocol.SendMessageRequestV2{
		ProducerGroup: []byte("producer"), Topic: []byte(topic), DefaultTopic: []byte(message.TopicAutoCreate),
		DefaultTopicQueueNums: 1, BornTimestamp: time.Now().UnixMilli(), Properties: properties,
	}, []byte(body))
	var h protocol.SendMessageResponse
	if err := response.DecodeHeader(&h); err != nil {
		s.t.Fatal(err)
	}
	return h.QueueOffset
}

// A queueContent is what a queue retains.
type queueContent struct {
	first  int64
	bodies []string
}

func (q queueContent) end() int64 { return q.first + int64(len(q.bodies)) }

func (q queueContent) equal(o queueContent) bool {
	return q.first == o.first && slices.Equal(q.bodies, o.bodies)
}

// readQueue reads the first queue of a topic from the master, once that ends at an offset or after it.
func (s *trial) readQueue(topic string, end int64) (q queueContent) {
	s.t.Helper()
	s.Await("the messages of "+topic, func() (err error) {
		q = queueContent{}
		master := s.Master()
		for more := true; more && err == nil; {
			more, err = s.pull(master, topic, &q)
		}
		if err == nil && q.end() < end {
			err = fmt.Errorf("the queue ends at %d, want %d", q.end(), end)
		}
		return err
	})
	return q
}

// pull adds the next messages to q, and reports whether there may be more.
func (s *trial) pull(n *cluster.Node, topic string, q *queueContent) (more bool, err error) {
	response, err := s.exchange(n.RocketMQ, protocol.PullMessage, &protocol.PullMessageRequest{
		ConsumerGroup: []byte("reader"), Topic: []byte(topic), QueueOffset: q.end(), MaxMsgNums: 32,
		SysFlag: protocol.PullSubscription, Subscription: []byte("*"), ExpressionType: []byte("TAG"),
	}, nil)
	if err != nil {
		return false, err
	}
	var h protocol.PullMessageResponse
	if err := response.DecodeHeader(&h); err != nil {
		return false, errors.Join(response.Err(), err)
	}
	if h.MinOffset > q.end() {
		*q = queueContent{first: h.MinOffset}
		return true, nil
	}
	var damage error
	err = message.EachRecord(response.Body, func(record []byte) bool {
		var m message.Message
		damage = message.Decode(record, &m)
		q.bodies = append(q.bodies, string(m.Body))
		return damage == nil
	})
	return response.ResponseCode() == protocol.Success, errors.Join(err, damage)
}
