package grpcapi

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/rocketmq/popclient"
)

// pops returns the session as a sender of the requests about its client's deliveries.
func (s *session) pops() popclient.Requester { return s.requestAt }

func parseHandle(topic, group, handle string) (*popclient.Delivery, error) {
	if err := checkGroup(group); err != nil {
		return nil, err
	}
	d, ok := popclient.ParseHandle(topic, group, handle)
	if !ok {
		return nil, failf(rmqv2.Code_INVALID_RECEIPT_HANDLE, "%.128q is not a receipt handle of this cluster", handle)
	}
	return d, nil
}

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
			err = c.session.pops().Acknowledge(c.ctx, d)
		}
		resp.Entries[i] = &rmqv2.AckMessageResultEntry{MessageId: text(entry.MessageId), ReceiptHandle: text(entry.ReceiptHandle), Status: statusOf(err)}
	}
	for first := 0; first < len(req.Entries); first += popclient.MaxBatch {
		var others sync.WaitGroup
		for i := first + 1; i < min(first+popclient.MaxBatch, len(req.Entries)); i++ {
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
		err = c.session.pops().Hide(c.ctx, d, duration)
	}
	if err == nil {
		handle = d.Handle()
	}
	return &rmqv2.ChangeInvisibleDurationResponse{Status: statusOf(err), ReceiptHandle: handle}, nil
}

func checkInvisible(duration, least time.Duration) error {
	if duration < least || duration > popclient.MaxInvisible {
		return failf(rmqv2.Code_ILLEGAL_INVISIBLE_TIME, "the invisible duration is %v, want %v to %v", duration, least, popclient.MaxInvisible)
	}
	return nil
}

func (c *call) forwardToDeadLetters(req *rmqv2.ForwardMessageToDeadLetterQueueRequest) (*rmqv2.ForwardMessageToDeadLetterQueueResponse, error) {
	d, err := parseHandle(req.Topic.GetName(), req.Group.GetName(), req.ReceiptHandle)
	if err == nil {
		err = c.session.pops().DeadLetter(c.ctx, d, req.MessageId)
	}
	return &rmqv2.ForwardMessageToDeadLetterQueueResponse{Status: statusOf(err)}, nil
}
