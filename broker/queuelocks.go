package broker

import (
	"context"

	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/locks"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// queueLocks answers orderly consumers: 41 and 42. Slaves grant no locks, so the master
// decides alone, whether or not a client asks for this broker only.
type queueLocks struct {
	locks  *locks.Table
	groups *groups.Table
	topics *topics.Table
}

// lock answers 41 with the queues that the client has now. It gets none that does not
// exist.
func (l *queueLocks) lock(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	body, err := l.decode(req)
	if err != nil {
		return nil, err
	}
	granted := make([]protocol.MessageQueue, 0, len(body.MQSet))
	for _, q := range body.MQSet {
		topic, ok := l.topics.Get(q.Topic)
		if !ok || q.QueueID < 0 || q.QueueID >= max(topic.ReadQueueNums, topic.WriteQueueNums) {
			continue
		}
		if l.locks.Lock(body.ConsumerGroup, body.ClientID, locks.Queue{Topic: topic.Name, ID: q.QueueID}) {
			granted = append(granted, q)
		}
	}
	return protocol.NewJSONResponse(nil, protocol.LockBatchResponse{LockOKMQSet: granted})
}

// unlock answers 42. What the client does not have stays as it is.
func (l *queueLocks) unlock(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	body, err := l.decode(req)
	if err != nil {
		return nil, err
	}
	for _, q := range body.MQSet {
		l.locks.Unlock(body.ConsumerGroup, body.ClientID, locks.Queue{Topic: q.Topic, ID: q.QueueID})
	}
	return protocol.NewResponse(protocol.Success, "", nil, nil), nil
}

// maxClientID is far beyond the ids of real clients (address, process and instance).
const maxClientID = 1024

func (l *queueLocks) decode(req *protocol.Command) (*protocol.LockBatchRequest, error) {
	var body protocol.LockBatchRequest
	if err := protocol.Unmarshal(req.Body, &body); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "queues to lock: %v", err)
	}
	if _, err := l.groups.Ensure(body.ConsumerGroup); err != nil {
		return nil, err
	}
	if body.ClientID == "" || len(body.ClientID) > maxClientID {
		return nil, protocol.Errorf(protocol.InvalidParameter, "clientId has %d bytes, want 1 to %d", len(body.ClientID), maxClientID)
	}
	return &body, nil
}
