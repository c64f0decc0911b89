package grpcapi

import (
	"bytes"
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/broker/pop"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/rocketmq/popext"
	"github.com/sluicemq/sluice/protocol"
)

// maxInvisible is the protocol's limit of an invisible duration.
const maxInvisible = 12 * time.Hour

// A delivery is one message that a group has received. Its receipt handle is the broker's, followed by the
// message's log offset and the end of its invisibility.
type delivery struct {
	topic, group string
	protocol.PopHandle
	logOffset int64
	visible   int64 // ms since 1970 by the endpoint's clock, which may differ from the broker's
}

func (d *delivery) handle() string {
	handle := append(d.AppendTo(make([]byte, 0, 96)), ' ')
	handle = append(strconv.AppendInt(handle, d.logOffset, 10), ' ')
	return text(strconv.AppendInt(handle, d.visible, 10))
}

func parseHandle(topic, group, handle string) (*delivery, error) {
	if err := checkGroup(group); err != nil {
		return nil, err
	}
	if words := strings.SplitN(handle, " ", 10); len(words) == 10 {
		brokers, err := protocol.ParsePopHandle([]byte(handle))
		logOffset, offsetErr := strconv.ParseInt(words[8], 10, 64)
		visible, timeErr := strconv.ParseInt(words[9], 10, 64)
		if err == nil && offsetErr == nil && timeErr == nil && brokers.Offset >= 0 {
			return &delivery{topic, group, brokers, logOffset, visible}, nil
		}
	}
	return nil, failf(rmqv2.Code_INVALID_RECEIPT_HANDLE, "%.128q is not a receipt handle of this cluster", handle)
}

// checkCurrent returns an error if the message is visible again. It stands in for a broker that ignores popext.Strict.
func (d *delivery) checkCurrent() error {
	if late := time.Since(time.UnixMilli(d.visible)); late >= 0 {
		return failf(rmqv2.Code_INVALID_RECEIPT_HANDLE,
			"the receipt handle expired %v ago, so the message may be delivered again; use a longer invisible duration", late.Round(time.Millisecond))
	}
	return nil
}

func (d *delivery) ackRequest() protocol.AckMessageRequest {
	return protocol.AckMessageRequest{
		ConsumerGroup: []byte(d.group), Topic: []byte(pop.RetryTopic(d.topic, d.group, d.Retry)),
		QueueID: d.QueueID, Offset: d.Offset, ExtraInfo: d.AppendTo(nil),
	}
}

var strict = extField(popext.Strict, "true")

// acknowledge fails if the message may be delivered again.
func (s *session) acknowledge(ctx context.Context, d *delivery) error {
	resp, err := s.requestAt(ctx, d.topic, string(d.BrokerName), protocol.AckMessage, new(d.ackRequest()), strict)
	if err != nil || resp.Remark == popext.Strict {
		return err
	}
	return d.checkCurrent()
}

// hide makes a message visible after a duration from now, and updates d.
func (s *session) hide(ctx context.Context, d *delivery, duration time.Duration, condition protocol.Field) error {
	began := time.Now()
	resp, err := s.requestAt(ctx, d.topic, string(d.BrokerName), protocol.ChangeMessageInvisibleTime,
		&protocol.ChangeInvisibleTimeRequest{Ack: d.ackRequest(), InvisibleTime: duration.Milliseconds()}, condition)
	var changed protocol.ChangeInvisibleTimeResponse
	if err == nil {
		err = resp.DecodeHeader(&changed)
	}
	if err != nil {
		return err
	}
	if changed.PopTime == 0 {
		return failf(rmqv2.Code_INVALID_RECEIPT_HANDLE, "the message has been acknowledged")
	}
	d.Start, d.visible = d.Offset, began.Add(duration).UnixMilli() // the message is now a pop of its own
	d.PopTime, d.InvisibleTime, d.ReviveQueueID = changed.PopTime, changed.InvisibleTime, changed.ReviveQueueID
	return nil
}

// deadLetter copies a message to its group's dead letters, and then acknowledges it.
func (s *session) deadLetter(ctx context.Context, d *delivery, messageID string) error {
	_, err := s.requestAt(ctx, d.topic, string(d.BrokerName), protocol.ConsumerSendMsgBack, &protocol.ConsumerSendMsgBackRequest{
		Offset: d.logOffset, Group: d.group, DelayLevel: -1, OriginMsgID: messageID, OriginTopic: d.topic,
	})
	if err != nil {
		return err
	}
	if err := s.acknowledge(ctx, d); statusOf(err).Code != rmqv2.Code_INVALID_RECEIPT_HANDLE {
		return err
	}
	return nil // SDKs would repeat the request, and so the copy, without end
}

// A popInfo is the header of a pop's response, from which a client makes the handles.
type popInfo struct {
	protocol.PopMessageResponse
	starts, counts map[string]int64
}

func newPopInfo(resp *protocol.Command) (*popInfo, error) {
	info := new(popInfo)
	if err := resp.DecodeHeader(&info.PopMessageResponse); err != nil {
		return nil, err
	}
	info.starts, info.counts = parseInfo(info.StartOffsetInfo), parseInfo(info.OrderCountInfo)
	return info, nil
}

// parseInfo reads entries of the form "RETRY KEY NUMBER", joined by semicolons. It returns the numbers of the
// topic's own queues by key. Messages of retry topics carry their handles.
func parseInfo(info string) map[string]int64 {
	numbers := map[string]int64{}
	for entry := range strings.SplitSeq(info, ";") {
		if words := strings.Fields(entry); len(words) == 3 && words[0] == string(protocol.PopNormal) {
			numbers[words[1]], _ = strconv.ParseInt(words[2], 10, 64)
		}
	}
	return numbers
}

// handleOf returns the broker's handle of a message, and how often an ordered pop has delivered it before.
func (info *popInfo) handleOf(broker string, queue int32, offset int64, carried []byte) (h protocol.PopHandle, earlier int32, err error) {
	if carried != nil {
		h, err = protocol.ParsePopHandle(bytes.Clone(carried))
		return h, 0, err
	}
	id := strconv.Itoa(int(queue))
	if len(info.counts) > 0 {
		earlier = int32(info.counts["qo"+id+"%"+strconv.FormatInt(offset, 10)])
	}
	return protocol.PopHandle{
		Start: info.starts[id], PopTime: info.PopTime, InvisibleTime: info.InvisibleTime, ReviveQueueID: info.ReviveQueueID,
		Retry: protocol.PopNormal, BrokerName: []byte(broker), QueueID: queue, Offset: offset,
	}, earlier, nil
}
