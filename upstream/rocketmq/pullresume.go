package rocketmq

import (
	"context"
	"errors"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/fetch"
)

var errNoMaster = errors.New("waiting for the broker's master to say where the queue continues")

// subscribe sets the position at the puller's start. The group's offset counts only if the store has no checkpoint,
// because the downlink or the store is new, or an earlier release has run it.
func (p *puller) subscribe(ctx context.Context, route *client.Route) error {
	at, subscribed := p.Checkpoint(p.part)
	first, _ := p.Checkpoint(partOf(protocol.MessageQueue{BrokerName: p.queue.BrokerName}))
	added := !route.Static() && first.Queues > 0 && p.queue.QueueID >= first.Queues // since the subscription, which covers all of it
	if subscribed || added {
		p.at = at
		return nil
	}
	if p.master == "" {
		return errNoMaster
	}
	inherited, inherits := p.InheritedCheckpoint(p.part)
	start, known, err := p.groupOffset(ctx, p.FromEnrollment && !inherits)
	if err != nil {
		return err
	}
	if inherits && (!known || start == 0) { // a broker may say 0 for a new group
		p.at = inherited
		return nil
	}
	if !known { // what was deleted before now is no gap
		r, err := p.peek(ctx, 0)
		if err != nil {
			return err
		}
		start = r.Min
	}
	p.at = p.LoadPosition(partOf(p.queue)).Checkpoint()                            // earlier releases name a static queue by its leader too
	if p.Pattern != "" && p.StoreIsNew() && known && start > 0 && p.at.Next == 0 { // a relay's store is the only way on for what it has fetched
		p.ReportGap(fetch.Replaced, 0)
	}
	p.at.Next = max(p.at.Next, start)
	for _, q := range route.Read {
		if q.BrokerName == p.queue.BrokerName {
			p.at.Queues = max(p.at.Queues, q.QueueID+1)
		}
	}
	return nil
}

// groupOffset returns the group's offset at the master. Apache's brokers ignore fromEnrollment.
func (p *puller) groupOffset(ctx context.Context, fromEnrollment bool) (offset int64, known bool, err error) {
	if !fromEnrollment {
		return p.client.CommittedOffset(ctx, p.Group, p.queue)
	}
	h := &protocol.QueryConsumerOffsetRequest{ConsumerGroup: p.Group, Topic: p.From, QueueID: p.queue.QueueID}
	req := protocol.NewRequest(protocol.QueryConsumerOffset, h, nil)
	req.AddField(enroll.FieldFromEnrollment, "true")
	resp, err := p.client.CallOK(ctx, p.master, req)
	if errcode.Is(err, protocol.QueryNotFound) {
		return 0, false, nil
	}
	var found protocol.OffsetResponse
	if err == nil {
		err = resp.DecodeHeader(&found)
	}
	return found.Offset, err == nil, err
}

// redirect follows a response that rejects the position, and reports the gap if there is one.
func (p *puller) redirect(ctx context.Context, r client.CheckedPull) error {
	if !r.Reset && !r.Diverged && p.at.Next > r.Max { // the broker had no epoch to check
		return p.rewind(ctx, r.Min, r.Max)
	}
	if r.Diverged && p.deletedAfterReading(ctx) {
		p.moveTo(r.Next, r.Epoch)
		return nil
	}
	if r.Checked || !r.Reset { // Apache's broker announces a reset only once
		if err := p.confirmMaster(ctx); err != nil {
			return err
		}
	}
	switch {
	case r.Diverged:
		p.ReportGap(fetch.Lost, 0)
	case r.Next == r.Min && p.at.Next < r.Min: // a reset to the first message does not bring back deleted ones
		p.ReportGap(fetch.Deleted, r.Min-p.at.Next)
	}
	p.moveTo(r.Next, r.Epoch)
	return nil
}

// deletedAfterReading reports whether a queue has diverged only because a topic of a pattern was deleted while a
// pull waited at its end. That is no gap.
func (p *puller) deletedAfterReading(ctx context.Context) bool {
	pending, _ := p.Backlog()
	if p.Pattern == "" || p.master == "" || pending > 0 {
		return false
	}
	_, err := p.peek(ctx, 0)
	failure, responded := errors.AsType[*protocol.Error](err)
	return responded && failure.Code == protocol.TopicNotExist
}

// confirmMaster fails unless the session has read from the current master. Only that may move the position, because
// a slave can have less of the log, or an outdated history or reset.
func (p *puller) confirmMaster(ctx context.Context) error {
	route, err := p.client.RefreshRoute(ctx, p.From)
	if err != nil {
		return err
	}
	if master, ok := route.Master(p.queue.BrokerName); !ok || master != p.master {
		return errNoMaster
	}
	return nil
}

func (p *puller) moveTo(offset int64, epoch queueepoch.Epoch) {
	p.Logger().Info("the downlink continues at another offset", "queue", p.part, "from", p.at.Next, "to", offset)
	p.at.Next, p.at.Epoch = offset, epoch
}
