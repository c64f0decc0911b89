package grpcapi

import (
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
)

// queryRoute lists the queues of a topic. Clients use their ids only to count them.
func (c *call) queryRoute(req *rmqv2.QueryRouteRequest) (*rmqv2.QueryRouteResponse, error) {
	c.session.recheckPending(req.GetTopic().GetName())
	r, err := c.session.route(c.ctx, req.GetTopic().GetName())
	if err != nil {
		return nil, err
	}
	c.session.noteRoute(r.Topic)
	resp := &rmqv2.QueryRouteResponse{Status: statusOK}
	for _, b := range r.Brokers {
		for id := range max(b.Read, b.Write, 1) {
			resp.MessageQueues = append(resp.MessageQueues, c.messageQueue(req.Topic, req.Endpoints, r, b, id))
		}
	}
	return resp, nil
}

// queryAssignment tells a push consumer where to receive: from each broker, or in a FIFO group from each queue.
func (c *call) queryAssignment(req *rmqv2.QueryAssignmentRequest) (*rmqv2.QueryAssignmentResponse, error) {
	r, err := c.session.route(c.ctx, req.GetTopic().GetName())
	if err != nil {
		return nil, err
	}
	group, err := c.session.group(c.ctx, req.GetGroup().GetName(), r)
	if err != nil {
		return nil, err
	}
	c.session.noteAlive(req.Group.Name, r.Topic)
	resp := &rmqv2.QueryAssignmentResponse{Status: statusOK}
	for _, b := range r.Brokers {
		first, end := int32(0), b.Read
		if !group.ConsumeMessageOrderly && b.Read > 0 {
			first, end = protocol.AnyQueue, protocol.AnyQueue+1
		}
		for id := first; id < end; id++ {
			resp.Assignments = append(resp.Assignments, &rmqv2.Assignment{MessageQueue: c.messageQueue(req.Topic, req.Endpoints, r, b, id)})
		}
	}
	if len(resp.Assignments) == 0 {
		return nil, errNotReadable(r.Topic)
	}
	return resp, nil
}

func errNotReadable(topic string) error {
	return failf(rmqv2.Code_FORBIDDEN, "the topic %s has no readable queue", topic)
}

// allTypes leaves out priority messages, because older SDKs fail on a route with a type that they do not know.
var allTypes = []rmqv2.MessageType{rmqv2.MessageType_NORMAL, rmqv2.MessageType_FIFO, rmqv2.MessageType_DELAY, rmqv2.MessageType_TRANSACTION}

// messageQueue describes a queue. It is at the endpoints that the client has used, which work behind any NAT.
func (c *call) messageQueue(topic *rmqv2.Resource, endpoints *rmqv2.Endpoints, r *route, b *lookup.Broker, id int32) *rmqv2.MessageQueue {
	if len(endpoints.GetAddresses()) == 0 {
		local := c.conn.local
		endpoints = &rmqv2.Endpoints{Scheme: rmqv2.AddressScheme_IPv4, Addresses: []*rmqv2.Address{{Host: local.Addr().String(), Port: int32(local.Port())}}}
		if local.Addr().Is6() {
			endpoints.Scheme = rmqv2.AddressScheme_IPv6
		}
	}
	q := &rmqv2.MessageQueue{Topic: topic, Id: id, Broker: &rmqv2.Broker{Name: text(b.Name), Endpoints: endpoints}, AcceptMessageTypes: allTypes}
	if r.kind != rmqv2.MessageType_MESSAGE_TYPE_UNSPECIFIED {
		q.AcceptMessageTypes = []rmqv2.MessageType{r.kind}
	}
	switch read, write := max(id, 0) < b.Read, max(id, 0) < b.Write; {
	case read && write:
		q.Permission = rmqv2.Permission_READ_WRITE
	case read:
		q.Permission = rmqv2.Permission_READ
	case write:
		q.Permission = rmqv2.Permission_WRITE
	default:
		q.Permission = rmqv2.Permission_NONE
	}
	return q
}
