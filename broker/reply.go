package broker

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/broker/internal/commands"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

const (
	// replyTimeout is how long a client may take to say that it has its reply. The
	// message's own TTL does not say it: Java counts that in ms, Go in seconds.
	replyTimeout = 10 * time.Second
	// maxReplies bounds the replies under way, so that clients that are slow to take
	// theirs leave room for other requests.
	maxReplies = 1024
)

// replier hands replies to the clients that asked: 324 and 325. The request itself is a
// message like any other, which names its sender and is answered by who consumes it.
type replier struct {
	admission *admission
	reach     func(clientID string) (clients.Conn, bool)
	// store keeps a reply in its topic, too; nil when that is not wanted.
	store func(ctx context.Context, topic string, from netip.AddrPort, messages []message.Message) ([]PutResult, error)
	host  func() netip.AddrPort
	log   *slog.Logger
	relay func(context.Context, *message.Message) (remote bool, err error) // see Options.RelayReply
	edges commands.Replies
}

// reply answers 324 and 325 when the client that asked has the reply, or with why it
// cannot have it. Only what arrived is stored: who replies tries again otherwise.
func (r *replier) reply(ctx context.Context, c *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	var h protocol.SendMessageRequest
	answer := &protocol.SendMessageResponse{MsgID: "0"}
	err := h.DecodeSend(req)
	if err == nil {
		err = checkSendHeader(&h)
	}
	fromEdge := access.EdgeOf(c) != nil
	if err == nil && fromEdge {
		err = r.edges.Admit(c, req, &h)
	}
	stores := r.store != nil && !fromEdge // an edge stores only in its topics, and at its rate
	if err == nil && stores {
		err = r.admission.mayReach(c, req, h.Properties)
	}
	if err == nil && !fromEdge && r.admission.namesAnother(c, h.Properties) {
		h.Properties = r.admission.withOrigin(c, "", h.Properties)
	}
	if err == nil {
		answer.QueueID, err = r.push(ctx, c.RemoteAddr(), &h, req.Body)
	}
	if err != nil {
		refusal := errcode.Response(err, nil)
		refusal.AddField(message.PropertyMessageRegion, r.admission.region) // see appendSendRefusal
		return refusal, nil
	}
	if stores {
		r.keep(ctx, c.RemoteAddr(), &h, req.Body, answer)
	}
	resp := protocol.NewResponse(protocol.Success, "", answer, nil)
	resp.AddField(message.PropertyMessageRegion, r.admission.region)
	resp.AddField(message.PropertyTraceOn, "true")
	return resp, nil
}

// push hands the reply over, and returns the queue that it would be stored in.
func (r *replier) push(ctx context.Context, from netip.AddrPort, h *protocol.SendMessageRequest, body []byte) (queue int32, err error) {
	_, queue, err = r.admission.admit(h.Topic, h.DefaultTopic, h.QueueID, h.DefaultTopicQueueNums, h.UnitMode)
	if err != nil {
		return 0, err
	}
	if len(body) > r.admission.maxMessage {
		return 0, tooLarge(len(body), r.admission.maxMessage)
	}
	if r.relay != nil {
		remote, err := r.relay(ctx, &message.Message{
			Flag: h.Flag, SysFlag: message.SysFlag(h.SysFlag), BornTimestamp: h.BornTimestamp, Body: body, Properties: h.Properties,
		})
		if remote {
			return queue, err
		}
	}
	asker, ok := message.Property(h.Properties, message.PropertyReplyToClient)
	if !ok {
		return 0, protocol.Errorf(protocol.SystemError, "reply message properties[%s] is null", message.PropertyReplyToClient)
	}
	conn, ok := r.reach(string(asker))
	if !ok {
		return 0, protocol.Errorf(protocol.SystemError, "push reply message fail, channel of <%s> not found.", asker)
	}
	now := time.Now().UnixMilli()
	props := message.AppendProperty(slices.Clip(h.Properties), message.PropertyMessageRegion, r.admission.region)
	props = message.AppendProperty(props, message.PropertyTraceOn, "true")
	pushed := protocol.NewRequest(protocol.PushReplyMessageToClient, &protocol.PushReplyMessageRequest{
		ProducerGroup: h.ProducerGroup, Topic: h.Topic, DefaultTopic: h.DefaultTopic, DefaultTopicQueueNums: h.DefaultTopicQueueNums,
		QueueID: h.QueueID, SysFlag: h.SysFlag, BornTimestamp: h.BornTimestamp, Flag: h.Flag, ReconsumeTimes: h.ReconsumeTimes, UnitMode: h.UnitMode,
		Properties: message.AppendProperty(props, message.PropertyPushReplyTime, strconv.FormatInt(now, 10)),
		BornHost:   from.String(), StoreHost: r.host().String(), StoreTimestamp: now,
	}, body)
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	taken, err := conn.Call(ctx, pushed)
	if err == nil {
		err = taken.Err()
	}
	if err != nil {
		return 0, protocol.Errorf(protocol.SystemError, "push reply message to <%s> fail: %v", asker, err)
	}
	return queue, nil
}

// keep stores a reply that has arrived, and says where in the answer.
func (r *replier) keep(ctx context.Context, from netip.AddrPort, h *protocol.SendMessageRequest, body []byte, answer *protocol.SendMessageResponse) {
	stored, err := r.store(ctx, string(h.Topic), from, []message.Message{{
		QueueID: answer.QueueID, Flag: h.Flag, SysFlag: message.SysFlag(h.SysFlag), BornTimestamp: h.BornTimestamp,
		ReconsumeTimes: h.ReconsumeTimes, Body: body, Properties: withoutRelayRequest(h.Properties),
	}})
	if err != nil {
		r.log.Warn("delivered a reply, but cannot store it", "topic", string(h.Topic), "err", err)
		return
	}
	answer.MsgID = message.OffsetID(r.host(), stored[0].PhysicalOffset)
	answer.QueueOffset = stored[0].QueueOffset
}
