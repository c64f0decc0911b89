// Package popclient is the client's side of the pop family, for the front ends that pop on behalf of gRPC and HTTP clients.
// It keeps no state of a delivery: the receipt handle has all that a broker needs, so any front end can take it back.
package popclient

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/broker/pop"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/popext"
	"github.com/sluicemq/sluice/protocol"
)

// MaxInvisible is the limit of an invisible time in the gRPC protocol.
const MaxInvisible = 12 * time.Hour

// Invisible returns the invisible time for a pause in milliseconds, within the range that a consumer can ask for.
func Invisible(ms int64) time.Duration {
	return time.Duration(min(max(ms, 0), MaxInvisible.Milliseconds())) * time.Millisecond
}

// A Delivery is one message that a group has received. Its receipt handle is the broker's, followed by the
// message's log offset and the end of its invisibility.
type Delivery struct {
	topic, group string
	handle       protocol.PopHandle
	logOffset    int64
	visible      int64 // ms since 1970 by the front end's clock, which may differ from the broker's
}

// Broker returns the name of the broker that has the message.
func (d *Delivery) Broker() string { return string(d.handle.BrokerName) }

// Handle returns the receipt handle.
func (d *Delivery) Handle() string {
	handle := append(d.handle.AppendTo(make([]byte, 0, 96)), ' ')
	handle = append(strconv.AppendInt(handle, d.logOffset, 10), ' ')
	return strings.ToValidUTF8(string(strconv.AppendInt(handle, d.visible, 10)), "\uFFFD")
}

// ParseHandle is the inverse of Delivery.Handle.
func ParseHandle(topic, group, text string) (_ *Delivery, ok bool) {
	words := strings.SplitN(text, " ", 10)
	if len(words) != 10 {
		return nil, false
	}
	handle, err := protocol.ParsePopHandle([]byte(text))
	logOffset, offsetErr := strconv.ParseInt(words[8], 10, 64)
	visible, timeErr := strconv.ParseInt(words[9], 10, 64)
	return &Delivery{topic, group, handle, logOffset, visible}, err == nil && offsetErr == nil && timeErr == nil && handle.Offset >= 0
}

// checkCurrent returns an error if the message is visible again. It stands in for a broker that ignores popext.Strict.
func (d *Delivery) checkCurrent() error {
	if late := time.Since(time.UnixMilli(d.visible)); late >= 0 {
		return protocol.Errorf(protocol.NoMessage,
			"the receipt handle expired %v ago, so the message may be delivered again; use a longer invisible duration", late.Round(time.Millisecond))
	}
	return nil
}

func (d *Delivery) ackRequest() protocol.AckMessageRequest {
	return protocol.AckMessageRequest{
		ConsumerGroup: []byte(d.group), Topic: []byte(pop.RetryTopic(d.topic, d.group, d.handle.Retry)),
		QueueID: d.handle.QueueID, Offset: d.handle.Offset, ExtraInfo: d.handle.AppendTo(nil),
	}
}

// A Requester sends a request to the master of one of a topic's brokers, and returns an error unless the response's code is success.
// Its methods fail with protocol.NoMessage if a delivery has ended.
type Requester func(ctx context.Context, topic, broker string, code protocol.RequestCode, h protocol.Header, fields ...protocol.Field) (*protocol.Command, error)

func flag(name string) protocol.Field {
	return protocol.Field{Key: []byte(name), Value: []byte("true")}
}

// Acknowledge fails if the message may be delivered again.
func (request Requester) Acknowledge(ctx context.Context, d *Delivery) error {
	_, err := request.acknowledge(ctx, d)
	return err
}

// acknowledge is Acknowledge with further fields. It also returns the response, if there is one.
func (request Requester) acknowledge(ctx context.Context, d *Delivery, fields ...protocol.Field) (*protocol.Command, error) {
	resp, err := request(ctx, d.topic, d.Broker(), protocol.AckMessage, new(d.ackRequest()), append(fields, flag(popext.Strict))...)
	if err != nil || resp.Remark == popext.Strict {
		return resp, err
	}
	return resp, d.checkCurrent()
}

// Hide makes a message visible after a duration from now, and updates d. Its earlier handles stay valid.
func (request Requester) Hide(ctx context.Context, d *Delivery, duration time.Duration) error {
	return request.change(ctx, d, duration, popext.Strict)
}

// Release makes the messages of a response that has failed visible again. If it fails too, they return later.
func (request Requester) Release(ctx context.Context, unsent []Received) {
	for i := range unsent {
		_ = request.change(ctx, &unsent[i].Delivery, 0, popext.Unsent)
	}
}

func (request Requester) change(ctx context.Context, d *Delivery, duration time.Duration, condition string) error {
	began := time.Now()
	resp, err := request(ctx, d.topic, d.Broker(), protocol.ChangeMessageInvisibleTime,
		&protocol.ChangeInvisibleTimeRequest{Ack: d.ackRequest(), InvisibleTime: duration.Milliseconds()}, flag(condition))
	var changed protocol.ChangeInvisibleTimeResponse
	if err == nil {
		err = resp.DecodeHeader(&changed)
	}
	if err != nil {
		return err
	}
	if changed.PopTime == 0 {
		return protocol.Errorf(protocol.NoMessage, "the message has been acknowledged")
	}
	h := &d.handle
	h.Start, d.visible = h.Offset, began.Add(duration).UnixMilli() // the message is now a pop of its own
	h.PopTime, h.InvisibleTime, h.ReviveQueueID = changed.PopTime, changed.InvisibleTime, changed.ReviveQueueID
	return nil
}

// DeadLetter copies a message to its group's dead letters, and then acknowledges it.
func (request Requester) DeadLetter(ctx context.Context, d *Delivery, messageID string) error {
	_, err := request(ctx, d.topic, d.Broker(), protocol.ConsumerSendMsgBack, &protocol.ConsumerSendMsgBackRequest{
		Offset: d.logOffset, Group: d.group, DelayLevel: -1, OriginMsgID: messageID, OriginTopic: d.topic,
	})
	if err != nil {
		return err
	}
	if err := request.Acknowledge(ctx, d); !errcode.Is(err, protocol.NoMessage) {
		return err
	}
	return nil // SDKs would repeat the request, and so the copy, without end
}
