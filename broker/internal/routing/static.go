package routing

import (
	"context"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

// ForwardTimeout bounds a request to the broker of an older item.
const ForwardTimeout = 3 * time.Second

// IsPhysical reports whether a request names a physical queue even if its topic is static.
func IsPhysical(req *protocol.Command) bool {
	value, _ := req.Fields.Get(protocol.FieldLogical)
	return string(value) == "false"
}

// Forward sends a request about a physical queue to the master of an item's broker. A slave may lack the item's
// last messages, and a consumer that found its end there would skip them.
func (r *Routes) Forward(ctx context.Context, topic string, item *protocol.LogicQueueMappingItem, req *protocol.Command) (*protocol.Command, error) {
	ctx, cancel := context.WithTimeout(ctx, ForwardTimeout)
	defer cancel()
	if !IsPhysical(req) {
		req.AddField(protocol.FieldLogical, "false")
	}
	var resp *protocol.Command
	addr, err := r.masterOf(ctx, topic, item.BrokerName)
	if err == nil {
		resp, err = r.Call(ctx, addr, req)
	}
	if err == nil && resp.ResponseCode() == protocol.GoAway { // the client would assume that this broker is stopping
		err = resp.Err()
	}
	if err != nil {
		return nil, protocol.Errorf(protocol.SystemError, "cannot reach broker %s, which has older messages of static topic %s: %v", item.BrokerName, topic, err)
	}
	return resp, nil
}

// Drained reports whether a group is known to have acknowledged the messages of all items but the last.
func (r *Routes) Drained(ctx context.Context, topic, group string, items []protocol.LogicQueueMappingItem) bool {
	last := len(items) - 1
	if items[last].LogicOffset < 0 { // the old leader may still accept messages
		return false
	}
	for _, item := range items[:last] {
		queryOffset := func(code protocol.RequestCode, h protocol.Header) int64 {
			var found protocol.OffsetResponse
			resp, err := r.Forward(ctx, topic, &item, protocol.NewRequest(code, h, nil))
			if err != nil || resp.Err() != nil || resp.DecodeHeader(&found) != nil {
				return -1
			}
			return found.Offset
		}
		end := item.EndOffset
		if end <= item.StartOffset {
			end = queryOffset(protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: topic, QueueID: item.QueueID})
		}
		if end < 0 || end > max(
			queryOffset(protocol.QueryConsumerOffset, &protocol.QueryConsumerOffsetRequest{ConsumerGroup: group, Topic: topic, QueueID: item.QueueID}),
			queryOffset(protocol.GetMinOffset, &protocol.GetMinOffsetRequest{Topic: topic, QueueID: item.QueueID}),
		) {
			return false
		}
	}
	return true
}
