package downlink

import (
	"context"
	"path"
	"slices"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/internal/replyto"
)

const (
	// replyTimeout bounds a reply's way to the requester. An MQTT device's later messages wait that long.
	replyTimeout = 15 * time.Second
	replyGroup   = "SLUICE_SIDECAR"
)

// returnAddress returns the local REPLY_TO_CLIENT for a message of the queue, or "" if it is not a request.
func (p *puller) returnAddress(m *message.Message, props map[string]string) string {
	a := replyto.Address{
		Downlink: p.name, Topic: p.To, Cluster: props[message.PropertyCluster], Broker: p.queue.BrokerName,
		Client: props[message.PropertyReplyToClient], Correlation: props[message.PropertyCorrelationID], LogOffset: m.PhysicalOffset,
	}
	if a.Client == "" || a.Correlation == "" {
		return ""
	}
	return a.ClientID()
}

// Reply passes a reply to the upstream that the request came from, and returns nil once the requester has it.
// token is the request's return address. Nothing is stored or retried. The error has the code ServiceNotAvailable
// if the upstream has not responded, and SystemError if it cannot reach the requester.
func (s *Set) Reply(ctx context.Context, token string, reply *message.Message) error {
	to, err := replyto.Parse(token)
	if err != nil {
		return err
	}
	l := s.current()[to.Downlink]
	if l == nil {
		return protocol.Errorf(protocol.InvalidParameter, "cannot reply: the request's downlink %.64q does not exist", to.Downlink)
	}
	up, isRocketMQ := l.Sender.(rocketUpstream)
	matched, _ := path.Match(l.To, to.Topic) // the pattern is checked
	if !isRocketMQ || !matched {
		return replyto.ErrMalformed
	}
	resp, err := l.sendReply(ctx, up, to, reply)
	if err != nil {
		return protocol.Errorf(protocol.ServiceNotAvailable, "cannot pass the reply to upstream %s: %v", l.Upstream, err)
	}
	if resp.ResponseCode() != protocol.Success {
		return protocol.Errorf(resp.ResponseCode(), "upstream %s cannot deliver the reply: %s", l.Upstream, resp.Remark)
	}
	return nil
}

// sendReply calls the master of the broker group that has the request, to which the requester is connected.
func (l *link) sendReply(ctx context.Context, up rocketUpstream, to replyto.Address, reply *message.Message) (*protocol.Command, error) {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	c, err := up.ShareClient(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Release()
	topic := l.From
	if l.pattern != "" {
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

func replyRequest(to replyto.Address, m message.Message) *protocol.Command {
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
