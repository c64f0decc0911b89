package consume

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// Clients of a static topic name logical queues and offsets, and ask the queue's leader. A logical queue is a
// sequence of items, each in a physical queue of some broker. The store, the offsets table and the statistics know
// only physical queues. This file translates the requests about offsets, and staticpull.go the pulls.

type mappingItem = protocol.LogicQueueMappingItem

// A logicalQueue is a queue of a static topic that this broker leads.
type logicalQueue struct {
	mapping *topics.Mapping
	items   []mappingItem // those whose logical offsets are decided; at least one
	moving  bool          // a further item is undecided
}

func logicalQueueOf(mapping *topics.Mapping, id int32) (logicalQueue, error) {
	items, err := mapping.Items(id)
	if err != nil {
		return logicalQueue{}, err
	}
	q := logicalQueue{mapping: mapping, items: items, moving: items[len(items)-1].LogicOffset < 0}
	if q.moving {
		q.items = items[:len(items)-1]
	}
	if len(q.items) == 0 {
		return q, protocol.Errorf(protocol.SystemError, "queue %d of static topic %s has no logical offsets yet", id, mapping.Topic)
	}
	return q, nil
}

// find returns the index of the item that holds a logical offset, or 0 for an offset before all items.
func (q *logicalQueue) find(offset int64) int {
	i := len(q.items) - 1
	for i > 0 && offset < q.items[i].LogicOffset {
		i--
	}
	return i
}

func (q *logicalQueue) newest() *mappingItem { return &q.items[len(q.items)-1] }

func (q *logicalQueue) isLocal(item *mappingItem) bool {
	return item.BrokerName == q.mapping.BrokerName
}

// A logicalRequest is a request about the offsets of a logical queue.
type logicalRequest struct {
	logicalQueue
	handlers *Offsets
	conn     *remoting.Conn
	req      *protocol.Command
	physical remoting.Table // serves this broker's items
	inline   bool           // it runs on the connection's reader, and must not wait for another broker
}

var errMustWait = errors.New("the request needs another broker")

// TranslateStatic wraps the routes of 14, 15 and 29 to 32 in table, so that they translate requests about static topics.
func (o *Offsets) TranslateStatic(table remoting.Table) {
	physical := remoting.Table{}
	for code, serve := range map[protocol.RequestCode]func(*logicalRequest, context.Context) (*protocol.Command, error){
		protocol.QueryConsumerOffset:     (*logicalRequest).groupOffset,
		protocol.UpdateConsumerOffset:    (*logicalRequest).commitOffset,
		protocol.SearchOffsetByTimestamp: (*logicalRequest).searchOffset,
		protocol.GetMaxOffset:            (*logicalRequest).maxOffset,
		protocol.GetMinOffset:            (*logicalRequest).minOffset,
		protocol.GetEarliestMsgStoreTime: (*logicalRequest).earliestTime,
	} {
		route := table[code]
		physical[code] = route
		route.Handler = func(ctx context.Context, conn *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
			name, _ := req.Fields.Get("topic")
			topic, ok := o.topics.GetBytes(name)
			if !ok || topic.Mapping == nil || routing.IsPhysical(req) {
				return physical[code].Handler(ctx, conn, req)
			}
			r := &logicalRequest{handlers: o, conn: conn, req: req, physical: physical, inline: route.Inline}
			return r.run(ctx, topic.Mapping, serve)
		}
		table[code] = route
	}
}

// run calls serve, and calls it again on another goroutine if it must wait. Requests that this broker can serve
// alone thus keep their order.
func (r *logicalRequest) run(ctx context.Context, mapping *topics.Mapping, serve func(*logicalRequest, context.Context) (*protocol.Command, error)) (_ *protocol.Command, err error) {
	var h protocol.GetMinOffsetRequest // the fields that all these requests have
	if err := r.req.DecodeHeader(&h); err != nil {
		return nil, err
	}
	if r.logicalQueue, err = logicalQueueOf(mapping, h.QueueID); err != nil {
		return nil, err
	}
	if resp, err := serve(r, ctx); !errors.Is(err, errMustWait) {
		return resp, err
	}
	r.req.Body = nil
	r.req, r.inline = r.req.Clone(), false
	if !r.conn.Go(func(ctx context.Context) {
		resp, err := serve(r, ctx)
		if err != nil {
			e := protocol.AsError(err)
			resp = protocol.NewResponse(e.Code, e.Remark, nil, nil)
		}
		_ = r.conn.Reply(r.req, resp) // fails only if the client has gone
	}) {
		return nil, errTooManyForwards
	}
	return nil, nil
}

var errTooManyForwards = protocol.Busy("too many requests wait for other brokers; try again in a second")

// call serves a request about an item's physical queue, here or at its broker. A rejection is an error.
func (r *logicalRequest) call(ctx context.Context, item *mappingItem, code protocol.RequestCode, h protocol.Header) (*protocol.Command, error) {
	req := protocol.NewRequest(code, h, nil)
	switch {
	case r.isLocal(item):
		return r.physical[code].Handler(ctx, r.conn, req)
	case r.inline:
		return nil, errMustWait
	}
	resp, err := r.handlers.routes.Forward(ctx, r.mapping.Topic, item, req)
	if err != nil {
		return nil, err
	}
	return resp, forwardedError(item, resp)
}

// forwardedError returns the error of a response from an item's broker, or nil.
func forwardedError(item *mappingItem, resp *protocol.Command) error {
	if resp.ResponseCode() == protocol.Success {
		return nil
	}
	return &protocol.Error{Code: resp.ResponseCode(), Remark: fmt.Sprintf("broker %s: %s", item.BrokerName, resp.Remark)}
}

// callForOffset is call for a request that returns an offset. The result is logical.
func (r *logicalRequest) callForOffset(ctx context.Context, item *mappingItem, code protocol.RequestCode, h protocol.Header) (int64, error) {
	resp, err := r.call(ctx, item, code, h)
	var found protocol.OffsetResponse
	if err == nil {
		err = resp.DecodeHeader(&found)
	}
	return item.Logical(found.Offset), err
}

func (r *logicalRequest) endOf(ctx context.Context, item *mappingItem) (int64, error) {
	return r.callForOffset(ctx, item, protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: r.mapping.Topic, QueueID: item.QueueID})
}

// firstTimeOf returns the store time of an item's oldest message in ms, or -1.
func (r *logicalRequest) firstTimeOf(ctx context.Context, item *mappingItem) (int64, error) {
	resp, err := r.call(ctx, item, protocol.GetEarliestMsgStoreTime, &protocol.GetEarliestMsgStoreTimeRequest{Topic: r.mapping.Topic, QueueID: item.QueueID})
	var found protocol.GetEarliestMsgStoreTimeResponse
	if err == nil {
		err = resp.DecodeHeader(&found)
	}
	return found.Timestamp, err
}

func offsetOrError(offset int64, err error) (*protocol.Command, error) {
	if err != nil {
		return nil, err
	}
	return offsetResponse(offset)
}

// groupOffset serves 14 from the newest item in which the group has committed.
func (r *logicalRequest) groupOffset(ctx context.Context) (*protocol.Command, error) {
	var h protocol.QueryConsumerOffsetRequest
	if err := r.req.DecodeHeader(&h); err != nil {
		return nil, err
	}
	if len(r.items) > 1 || r.items[0].LogicOffset > 0 { // the start of an item is not that of the queue
		h.SetZeroIfNotFound = protocol.Some(false)
	}
	for i := len(r.items) - 1; ; i-- {
		item := &r.items[i]
		if i > 0 && r.isLocal(item) {
			if _, ok := r.handlers.offsets.Query(h.Topic, h.ConsumerGroup, item.QueueID); !ok {
				continue // after a loss of the table, the handler would return the item's start
			}
		}
		h.QueueID = item.QueueID
		offset, err := r.callForOffset(ctx, item, protocol.QueryConsumerOffset, &h)
		if i == 0 || !errcode.Is(err, protocol.QueryNotFound) {
			return offsetOrError(offset, err)
		}
	}
}

// commitOffset serves 15 in the item that holds the offset.
func (r *logicalRequest) commitOffset(ctx context.Context) (*protocol.Command, error) {
	var h protocol.UpdateConsumerOffsetRequest
	if err := r.req.DecodeHeader(&h); err != nil {
		return nil, err
	}
	offset := h.CommitOffset
	item := &r.items[r.find(offset)]
	if item != r.newest() { // an offset in the gap after an item stands for its end
		end, err := r.endOf(ctx, item)
		if err != nil {
			return nil, err
		}
		offset = min(offset, end)
	}
	h.QueueID = item.QueueID
	if offset >= 0 { // the handler rejects a negative one
		h.CommitOffset = item.Physical(offset)
	}
	resp, err := r.call(ctx, item, protocol.UpdateConsumerOffset, &h)
	if err != nil {
		return nil, err
	}
	return protocol.NewResponse(protocol.Success, resp.Remark, nil, nil), nil
}

// searchOffset serves 29. It asks from the newest item back, so that a recent time needs no other broker.
func (r *logicalRequest) searchOffset(ctx context.Context) (*protocol.Command, error) {
	var h protocol.SearchOffsetRequest
	if err := r.req.DecodeHeader(&h); err != nil {
		return nil, err
	}
	upper, later := h.BoundaryType == "UPPER", int64(-1) // later is the result in the items after the current one
	for i := len(r.items) - 1; i >= 0; i-- {
		item := &r.items[i]
		first, err := r.firstTimeOf(ctx, item)
		if err != nil {
			return nil, err
		}
		if first < 0 && later >= 0 {
			continue
		}
		h.QueueID = item.QueueID
		offset, err := r.callForOffset(ctx, item, protocol.SearchOffsetByTimestamp, &h)
		switch {
		case err != nil:
			return nil, err
		case first < 0, first > h.Timestamp, first == h.Timestamp && !upper:
			later = offset
			continue
		case upper || later < 0:
			return offsetResponse(offset)
		}
		end, err := r.endOf(ctx, item)
		if offset >= end {
			offset = later
		}
		return offsetOrError(offset, err)
	}
	return offsetResponse(later)
}

// maxOffset serves 30.
func (r *logicalRequest) maxOffset(ctx context.Context) (*protocol.Command, error) {
	resp, err := offsetOrError(r.endOf(ctx, r.newest()))
	if _, requested := r.req.Fields.Get(protocol.FieldClock); requested && err == nil {
		resp.AddField(protocol.FieldClock, strconv.FormatInt(time.Now().UnixMilli(), 10))
	}
	return resp, err
}

// minOffset serves 31.
func (r *logicalRequest) minOffset(ctx context.Context) (*protocol.Command, error) {
	item := &r.items[0]
	return offsetOrError(r.callForOffset(ctx, item, protocol.GetMinOffset, &protocol.GetMinOffsetRequest{Topic: r.mapping.Topic, QueueID: item.QueueID}))
}

// earliestTime serves 32 from the oldest item that has a message.
func (r *logicalRequest) earliestTime(ctx context.Context) (_ *protocol.Command, err error) {
	found := protocol.GetEarliestMsgStoreTimeResponse{Timestamp: -1}
	for i := 0; i < len(r.items) && found.Timestamp < 0; i++ {
		if found.Timestamp, err = r.firstTimeOf(ctx, &r.items[i]); err != nil {
			return nil, err
		}
	}
	return protocol.NewResponse(protocol.Success, "", &found, nil), nil
}
