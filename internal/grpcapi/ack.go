package grpcapi

import (
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/grpcapi/rmqv2"
)

// ack acknowledges each entry on its own.
func (c *call) ack(req *rmqv2.AckMessageRequest) (*rmqv2.AckMessageResponse, error) {
	if len(req.Entries) == 0 {
		return nil, failf(rmqv2.Code_BAD_REQUEST, "the request acknowledges no message")
	}
	resp := &rmqv2.AckMessageResponse{Entries: make([]*rmqv2.AckMessageResultEntry, len(req.Entries))}
	ackEntry := func(i int) {
		entry := req.Entries[i]
		err := c.settle(req.Topic, req.Group, entry.ReceiptHandle, func(d *delivery) error {
			expired := d.checkCurrent()
			if err := c.session.acknowledge(c.ctx, d); err != nil { // it still counts if only this host's clock has jumped
				return err
			}
			return expired
		})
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
	err := checkInvisible(duration, 0)
	if err == nil {
		err = c.settle(req.Topic, req.Group, req.ReceiptHandle, func(d *delivery) error {
			err := c.session.hide(c.ctx, d, duration)
			if err == nil {
				handle = d.handle()
			}
			return err
		})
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
	err := c.settle(req.Topic, req.Group, req.ReceiptHandle, func(d *delivery) error { return c.session.deadLetter(c.ctx, d, req.MessageId) })
	return &rmqv2.ForwardMessageToDeadLetterQueueResponse{Status: statusOf(err)}, nil
}

// settle calls decide with the current form of a handle. Renewal ends unless the client can repeat the decision.
func (c *call) settle(topic, group *rmqv2.Resource, handle string, decide func(*delivery) error) error {
	d, err := parseHandle(topic.GetName(), group.GetName(), handle)
	if err != nil {
		return err
	}
	renewed := c.session.renewals.find(handle)
	if renewed == nil {
		return decide(d)
	}
	renewed.mu.Lock()
	defer renewed.mu.Unlock()
	err = decide(&renewed.delivery)
	if err == nil || statusOf(err).Code == rmqv2.Code_INVALID_RECEIPT_HANDLE {
		c.session.renewals.remove(renewed)
	}
	return err
}
