package popclient

import (
	"context"
	"strconv"
	"sync"

	"github.com/sluicemq/sluice/broker/pop"
	"github.com/sluicemq/sluice/internal/rocketmq/popext"
	"github.com/sluicemq/sluice/protocol"
)

// An Ack is an acknowledgement to make, and then its result.
type Ack struct {
	*Delivery
	Err error
}

// A popKey is equal for the deliveries that one pop has taken from one queue.
type popKey struct {
	topic, group, broker string
	retry                byte
	queue, reviveQueue   int32
	start, time          int64
}

// AcknowledgeAll sets the Err of each Ack as Acknowledge would. It makes one request for each pop and queue. The requests
// run concurrently, so a broker that hangs holds up no other.
func (request Requester) AcknowledgeAll(ctx context.Context, acks []*Ack) {
	byPop := map[popKey][]*Ack{}
	for _, a := range acks {
		h := &a.handle
		key := popKey{a.topic, a.group, a.Broker(), h.Retry, h.QueueID, h.ReviveQueueID, h.Start, h.PopTime}
		byPop[key] = append(byPop[key], a)
	}
	var requests sync.WaitGroup
	for _, same := range byPop {
		requests.Go(func() {
			for _, a := range request.acknowledgePop(ctx, same[0], same[1:]) {
				requests.Go(func() { a.Err = request.Acknowledge(ctx, a.Delivery) })
			}
		})
	}
	requests.Wait()
}

// acknowledgePop makes one request for deliveries with the same popKey. It returns those that the broker has left out.
func (request Requester) acknowledgePop(ctx context.Context, first *Ack, more []*Ack) (left []*Ack) {
	var offsets []byte
	for _, a := range more {
		offsets = append(strconv.AppendInt(offsets, a.handle.Offset, 10), ' ')
	}
	resp, err := request.acknowledge(ctx, first.Delivery, protocol.Field{Key: []byte(popext.MoreOffsets), Value: offsets})
	first.Err = err
	for i, a := range more {
		switch {
		case resp == nil: // the broker is not reached
			a.Err = err
		case i == len(resp.Body):
			return more[i:]
		case resp.Body[i] != popext.Acknowledged:
			a.Err = pop.ErrExpired
		}
	}
	return nil
}
