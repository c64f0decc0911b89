package broker

import (
	"context"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/locks"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// queueLocks answers orderly consumers: 41 and 42. Slaves grant no locks, so the master
// decides alone, whether or not a client asks for this broker only.
type queueLocks struct {
	locks  lockTable
	groups *groups.Table
	topics *topics.Table
}

// A lockTable is a *locks.Table or a *locks.Replicated.
type lockTable interface {
	LockAll(ctx context.Context, group, client string, queues []locks.Queue) ([]locks.Queue, error)
	UnlockAll(group, client string, queues []locks.Queue)
}

// openLocks returns the table that grants locks. Only a replicated store saves their owners.
func (b *Broker) openLocks(o *Options, sp *spool.Spool) (_ lockTable, err error) {
	if o.Replication == nil {
		return b.locks, nil
	}
	b.replicatedLocks, err = locks.Replicate(b.locks, locks.Options{
		FS: o.FS, Path: o.tablePath(locksFile), Suspended: sp.Suspended, Barrier: o.Replication.Barrier, Logger: o.Logger, Now: o.Now,
	})
	return b.replicatedLocks, err
}

// lock answers 41 with the queues that the client has now. It gets none that does not
// exist.
func (l *queueLocks) lock(ctx context.Context, conn *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	body, err := l.decode(conn, req)
	if err != nil {
		return nil, err
	}
	asked := map[locks.Queue]protocol.MessageQueue{}
	var existing []locks.Queue
	for _, q := range body.MQSet {
		if topic, ok := l.topics.Get(q.Topic); ok && topic.HasQueue(q.QueueID) {
			queue := locks.Queue{Topic: topic.Name, ID: q.QueueID}
			if _, repeated := asked[queue]; !repeated {
				asked[queue], existing = q, append(existing, queue)
			}
		}
	}
	locked, err := l.locks.LockAll(ctx, body.ConsumerGroup, body.ClientID, existing)
	if err != nil {
		return nil, suspensionError(err)
	}
	granted := make([]protocol.MessageQueue, len(locked))
	for i, q := range locked {
		granted[i] = asked[q]
	}
	return protocol.NewJSONResponse(nil, protocol.LockBatchResponse{LockOKMQSet: granted})
}

// unlock answers 42. What the client does not have stays as it is.
func (l *queueLocks) unlock(_ context.Context, conn *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	body, err := l.decode(conn, req)
	if err != nil {
		return nil, err
	}
	queues := make([]locks.Queue, len(body.MQSet))
	for i, q := range body.MQSet {
		queues[i] = locks.Queue{Topic: q.Topic, ID: q.QueueID}
	}
	l.locks.UnlockAll(body.ConsumerGroup, body.ClientID, queues)
	return handler.Success(), nil
}

// maxClientID is far beyond the ids of real clients (address, process and instance).
const maxClientID = 1024

// decode returns the body of a request, with the client's address in place of its id.
func (l *queueLocks) decode(conn *remoting.Conn, req *protocol.Command) (*protocol.LockBatchRequest, error) {
	var body protocol.LockBatchRequest
	if err := protocol.UnmarshalRequest(req.Body, &body); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "queues to lock: %v", err)
	}
	if body.ClientID == "" || len(body.ClientID) > maxClientID {
		return nil, protocol.Errorf(protocol.InvalidParameter, "clientId has %d bytes, want 1 to %d", len(body.ClientID), maxClientID)
	}
	if _, err := l.groups.Ensure(body.ConsumerGroup); err != nil {
		return nil, err
	}
	body.ClientID = clients.Address(access.UserOf(conn, req), body.ClientID)
	return &body, nil
}
