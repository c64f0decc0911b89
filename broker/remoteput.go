package broker

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"github.com/sluicemq/sluice/broker/landing"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
)

// maxPutMessages is the most messages of one protocol.PutMessages. An HTTP batch has no more.
const maxPutMessages = 10_000

// servePut handles protocol.PutMessages, which is Broker.PutMarked for the HTTP API of any host of the core.
func (l *lander) servePut(ctx context.Context, conn *remoting.Conn, req *protocol.Command, h *protocol.PutMessagesRequest) (*protocol.Command, error) {
	var mark landing.Mark
	if h.Key != "" {
		user, _ := req.Fields.Get(signature.AccessKey)
		mark = landing.Mark{Kind: landing.Key, Cursor: landing.Name("put", string(user), h.Topic, h.Key), Fingerprint: h.Fingerprint}
	}
	if len(req.Body) == 0 {
		if err := l.spool.Suspended(); err != nil && h.Key == "" { // a check of readiness
			return nil, suspensionError(err)
		}
		if !l.cursors.HasKey(mark.Cursor) {
			return nil, protocol.Errorf(protocol.QueryNotFound, "no stored request has this key")
		}
		return handler.Success(), nil
	}
	r := putRequest{topic: h.Topic, from: conn.RemoteAddr(), kind: newMessage, conn: conn, req: req}
	if err := r.decode(req.Body, mark); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "cannot read the messages: %v", err)
	}
	for i := range r.messages {
		if err := checkRelayed(h.Topic, r.messages[i].Properties); err != nil {
			return nil, err
		}
	}
	if _, err := l.find([]byte(h.Topic), []byte(message.TopicAutoCreate), h.Queues, false); err != nil {
		return nil, suspensionError(err)
	}
	memory := l.budget.Lease(membudget.Staging)
	defer memory.Release()
	if size := footprintOf(r.messages).memory(); size > membudget.Allowance {
		if err := memory.Acquire(ctx, size); err != nil {
			return nil, err
		}
	}
	results, err := l.put(ctx, &r)
	if err != nil {
		return nil, err
	}
	for i := range results {
		results[i].Broker = l.brokerName
	}
	if h.Topic == enroll.CommandTopic {
		unclaimed := l.commands.Unclaimed(r.messages)
		for i := range results {
			results[i].Warning = unclaimed[i]
		}
	}
	return protocol.NewJSONResponse(nil, &results)
}

// decode sets the messages of r from the records of a request, which they alias. Unless mark is zero, each gets it
// with its own number.
func (r *putRequest) decode(records []byte, mark landing.Mark) (err error) {
	mark.Sequence = -1
	malformed := message.EachRecord(records, func(record []byte) bool {
		var m message.Message
		switch err = message.Decode(record, &m); {
		case err != nil:
		case len(r.messages) == maxPutMessages:
			err = fmt.Errorf("there are more than %d", maxPutMessages)
		case m.QueueOffset <= mark.Sequence || m.QueueOffset > math.MaxInt32:
			err = fmt.Errorf("the number %d is out of order", m.QueueOffset)
		default:
			r.messages = append(r.messages, message.Message{QueueID: m.QueueID, BornTimestamp: m.BornTimestamp, Properties: m.Properties, Body: m.Body})
			if mark.Sequence = m.QueueOffset; mark.Kind != 0 {
				r.marks = append(r.marks, mark)
			}
		}
		return err == nil
	})
	return cmp.Or(err, malformed)
}
