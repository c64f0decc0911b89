package rocketmq

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/fetch"
)

const (
	// replyTimeout bounds a reply's way to the requester. An MQTT device's later messages wait that long.
	replyTimeout = 15 * time.Second
	replyGroup   = "SLUICE_SIDECAR"
)

// returnAddress returns the address for the reply to a message of the queue, or zero if it is not a request.
func (p *puller) returnAddress(m *message.Message, props map[string]string) fetch.ReturnAddress {
	a := fetch.ReturnAddress{
		Topic: p.To, Cluster: props[message.PropertyCluster], Broker: p.queue.BrokerName,
		Client: props[message.PropertyReplyToClient], Correlation: props[message.PropertyCorrelationID], LogOffset: m.PhysicalOffset,
	}
	if a.Client == "" || a.Correlation == "" {
		return fetch.ReturnAddress{}
	}
	return a
}

// Reply fails with the code ServiceNotAvailable if the upstream has not responded, and otherwise with the upstream's.
func (f fetcher) Reply(ctx context.Context, s fetch.Subscription, to fetch.ReturnAddress, reply *message.Message) error {
	resp, err := f.sendReply(ctx, s, to, reply)
	if err != nil {
		return protocol.Errorf(protocol.ServiceNotAvailable, "cannot pass the reply to upstream %s: %v", s.Upstream, err)
	}
	if resp.ResponseCode() != protocol.Success {
		return errcode.Errorf(resp.ResponseCode(), errcode.ReasonOf(resp.Err()), "upstream %s cannot deliver the reply: %s", s.Upstream, resp.Remark)
	}
	return nil
}

// sendReply calls the master of the broker group that has the request, to which the requester is connected.
func (f fetcher) sendReply(ctx context.Context, s fetch.Subscription, to fetch.ReturnAddress, reply *message.Message) (*protocol.Command, error) {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	c, err := f.up.ShareClient(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Release()
	topic := s.From
	if s.Pattern != "" {
		topic = to.Topic
	}
	route, err := c.Route(ctx, topic)
	if err != nil {
		return nil, err
	}
	master, ok := route.Master(to.Broker)
	if !ok {
		return nil, client.ErrUnavailable
	}
	return c.Call(ctx, master, replyRequest(to, *reply))
}

func replyRequest(to fetch.ReturnAddress, m message.Message) *protocol.Command {
	m.Properties = slices.Clone(m.Properties)
	m.SetProperty(message.PropertyReplyToClient, to.Client)
	m.SetProperty(message.PropertyCorrelationID, to.Correlation)
	m.SetProperty(message.PropertyMessageType, "reply")
	req := protocol.NewRequest(protocol.SendReplyMessageV2, &protocol.SendMessageRequestV2{
		ProducerGroup: []byte(replyGroup), Topic: []byte(to.Cluster + message.ReplyTopicSuffix), BrokerName: []byte(to.Broker),
		DefaultTopic: []byte(message.TopicAutoCreate), DefaultTopicQueueNums: 1,
		SysFlag: int32(m.SysFlag), Flag: m.Flag, BornTimestamp: m.BornTimestamp, Properties: m.Properties,
	}, m.Body)
	req.AddField(protocol.FieldRequestOffset, strconv.FormatInt(to.LogOffset, 10))
	return req
}
