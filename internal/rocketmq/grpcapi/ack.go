package grpcapi

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
)

// ack acknowledges each entry on its own.
func (c *call) ack(req *rmqv2.AckMessageRequest) (*rmqv2.AckMessageResponse, error) {
	if len(req.Entries) == 0 {
		return nil, failf(rmqv2.Code_BAD_REQUEST, "the request acknowledges no message")
	}
	resp := &rmqv2.AckMessageResponse{Entries: make([]*rmqv2.AckMessageResultEntry, len(req.Entries))}
	ackEntry := func(i int) {
		entry := req.Entries[i]
		d, err := parseHandle(req.Topic.GetName(), req.Group.GetName(), entry.ReceiptHandle)
		if err == nil {
			err = c.session.acknowledge(c.ctx, d)
		}
		resp.Entries[i] = &rmqv2.AckMessageResultEntry{MessageId: text(entry.MessageId), ReceiptHandle: text(entry.ReceiptHandle), Status: statusOf(err)}
	}
	for first := 0; first < len(req.Entries); first += maxBatch {
		var others sync.WaitGroup
		for i := first + 1; i < min(first+maxBatch, len(req.Entries)); i++ {
			others.Go(func() { ackEntry(i) })
		}
		ackEntry(first)
		others.Wait()
	}
	resp.Status = resp.Entries[0].Status
	if slices.ContainsFunc(resp.Entries, func(e *rmqv2.AckMessageResultEntry) bool { return e.Status.Code != resp.Status.Code }) {
		resp.Status = &rmqv2.Status{Code: rmqv2.Code_MULTIPLE_RESULTS, Message: "the entries have different results"}
	}
	return resp, nil
}

// changeInvisibleDuration returns the old handle after a failure, because SDKs replace theirs in any case.
func (c *call) changeInvisibleDuration(req *rmqv2.ChangeInvisibleDurationRequest) (*rmqv2.ChangeInvisibleDurationResponse, error) {
	handle, duration := text(req.ReceiptHandle), req.InvisibleDuration.AsDuration()
	d, err := parseHandle(req.Topic.GetName(), req.Group.GetName(), req.ReceiptHandle)
	err = cmp.Or(checkInvisible(duration, 0), err)
	if err == nil {
		err = c.session.hide(c.ctx, d, duration, strict)
	}
	if err == nil {
		handle = d.handle()
	}
	return &rmqv2.ChangeInvisibleDurationResponse{Status: statusOf(err), ReceiptHandle: handle}, nil
}

func checkInvisible(duration, least time.Duration) error {
	if duration < least || duration > maxInvisible {
		return failf(rmqv2.Code_ILLEGAL_INVISIBLE_TIME, "the invisible duration is %v, want %v to %v", duration, least, maxInvisible)
	}
	return nil
}

func (c *call) forwardToDeadLetters(req *rmqv2.ForwardMessageToDeadLetterQueueRequest) (*rmqv2.ForwardMessageToDeadLetterQueueResponse, error) {
	d, err := parseHandle(req.Topic.GetName(), req.Group.GetName(), req.ReceiptHandle)
	if err == nil {
		err = c.session.deadLetter(c.ctx, d, req.MessageId)
	}
	return &rmqv2.ForwardMessageToDeadLetterQueueResponse{Status: statusOf(err)}, nil
}
