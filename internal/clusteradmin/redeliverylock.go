package clusteradmin

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

// lockRenewal is the age at which a lock is renewed. Brokers keep it for 60 s.
const lockRenewal = 20 * time.Second

var errRedeliveryRuns = errors.New("another redelivery of this group is running; if it was killed, try again in a minute")

// A redeliveryLock is the broker's queue lock on a dead-letter topic. It keeps two runs from sending the same message.
type redeliveryLock struct {
	server
	request protocol.LockBatchRequest
	renewed time.Time
}

func newRedeliveryLock(s server, topic string) *redeliveryLock {
	return &redeliveryLock{server: s, request: protocol.LockBatchRequest{
		ClientID: "redelivery-" + rand.Text(), ConsumerGroup: redeliveryGroup,
		MQSet: []protocol.MessageQueue{{BrokerName: s.name, Topic: topic}},
	}}
}

// hold acquires the lock, or renews it when that is due.
func (l *redeliveryLock) hold(ctx context.Context) error {
	now := time.Now()
	if now.Sub(l.renewed) < lockRenewal {
		return nil
	}
	body, err := protocol.Marshal(&l.request)
	if err != nil {
		return err
	}
	resp, err := l.call(ctx, protocol.LockBatchMQ, nil, body)
	if err != nil {
		return err
	}
	var granted protocol.LockBatchResponse
	if err := protocol.Unmarshal(resp.Body, &granted); err != nil {
		return err
	}
	if len(granted.LockOKMQSet) == 0 {
		return errRedeliveryRuns
	}
	l.renewed = now
	return nil
}

func (l *redeliveryLock) release(ctx context.Context) {
	_ = put(ctx, l.server, protocol.UnlockBatchMQ, nil, l.request) // otherwise the lock expires
}
