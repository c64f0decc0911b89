package workqueue

import (
	"context"
	cryptorand "crypto/rand"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/apps/session"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/internal/rocketmq/popclient"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
)

const (
	// notifyWait bounds one wait at a broker. A broker notifies one consumer at a time, which may have left.
	notifyWait = 5 * time.Second
	// retryWait takes its place while the topic or one of its brokers is missing.
	retryWait = 500 * time.Millisecond
	// leastPause lies between a look that finds nothing and the next, whatever the brokers notify.
	leastPause = 10 * time.Millisecond
	// maxSeriesBytes ends a series of pops. A broker puts at most 256 KiB into one, or one larger message.
	maxSeriesBytes = 768 << 10
	// largePop is the size from which a pop may have ended at that limit, in bytes. After a smaller one the
	// broker rarely has more, unless the group is ordered.
	largePop = 128 << 10
)

// A Request is what a receive asks for.
type Request struct {
	Max             int // up to popclient.MaxBatch
	Wait, Invisible time.Duration
	// Reserve leases the memory of the messages that have been popped, of which none has more than largest bytes.
	// It may wait until the client has gone.
	Reserve func(bytes, largest int)
}

// A Result is the outcome of a receive that has not failed.
type Result struct {
	Messages []popclient.Received
	// Incomplete says why there may be messages although none was found. Otherwise it is nil.
	Incomplete error

	responses []*protocol.Command // that Messages alias
}

// Recycle offers the memory of the messages for reuse. Nothing may refer to them afterwards.
func (r Result) Recycle() {
	for _, resp := range r.responses {
		if resp.Recycle != nil {
			resp.Recycle()
		}
	}
}

// A source is a broker that has had no message.
type source struct {
	master  *lookup.Broker
	ordered bool
}

// A receive is one call of Receive. It pops without waiting, and waits for the brokers' notifications in between. So a
// long poll holds no memory, and takes no messages after its client has left.
type receive struct {
	*Queue
	Request
	Result
	first string   // the broker to look at first
	empty []source // of the last look
}

// Receive returns the messages of one broker as soon as there are any, and none once the wait is over or ctx has ended.
// It waits through a fail-over, and for a topic that does not exist yet. A new group starts at the oldest message.
func (q *Queue) Receive(ctx context.Context, request Request) (Result, error) {
	r, end := receive{Queue: q, Request: request}, time.Now().Add(request.Wait)
	for {
		err := r.look(ctx)
		left := time.Until(end)
		switch {
		case len(r.Messages) > 0 || ctx.Err() != nil:
			return r.Result, nil
		case session.IsPermanent(err) && len(r.empty) == 0: // otherwise the brokers disagree, as after the restore of one
			return Result{}, err
		case left > 0 && err != nil:
			r.await(ctx, min(left, retryWait))
		case left > 0:
			r.await(ctx, min(left, notifyWait))
		case len(r.empty) > 0 || errcode.Is(err, protocol.TopicNotExist):
			return Result{Incomplete: err}, nil
		default:
			return Result{}, err
		}
	}
}

// look pops at each broker until one has messages. Its error is that of a broker that could not be asked.
func (r *receive) look(ctx context.Context) (failed error) {
	r.empty = nil
	r.responses = nil
	brokers, err := r.brokers(ctx)
	if err != nil {
		return err
	}
	asked := r.Session.PreferResponsive(brokers)
	for _, master := range brokers {
		err := session.ErrAway(master)
		if slices.Contains(asked, master) {
			err = nameBroker(master, r.lookAt(ctx, master))
		}
		if len(r.Messages) > 0 {
			return nil
		}
		if failed == nil || session.IsPermanent(err) {
			failed = err
		}
	}
	return failed
}

// nameBroker adds the name of a broker to its denial. Each has its own users and groups.
func nameBroker(master *lookup.Broker, err error) error {
	if !session.IsDenial(err) {
		return err
	}
	denial := *protocol.AsError(err)
	denial.Remark = "broker " + master.Name + ": " + denial.Remark
	return &denial
}

// brokers returns where to look, in order. The order is random, so that one broker's backlog holds up no other's messages.
func (r *receive) brokers(ctx context.Context) ([]*lookup.Broker, error) {
	route, err := r.Session.Route(ctx, r.Topic, session.RouteAge)
	if err != nil {
		return nil, err
	}
	readable := slices.DeleteFunc(slices.Clone(route.Brokers), func(b *lookup.Broker) bool { return b.Read == 0 })
	switch {
	case len(route.Brokers) == 0:
		return nil, session.ErrNoTopic(r.Topic)
	case len(readable) == 0:
		return nil, protocol.Errorf(protocol.NoPermission, "topic %s has no readable queue", r.Topic)
	}
	first := slices.IndexFunc(readable, func(b *lookup.Broker) bool { return b.Name == r.first })
	if first < 0 {
		first = rand.N(len(readable))
	}
	return slices.Concat(readable[first:], readable[:first]), nil
}

// lookAt fills r.Messages from one broker. It asks for the group's settings first, which also finds a broker that hangs:
// that question can be given up, and a pop cannot.
//
// An ordered group gets one message of a queue at a time. So no handler can pass a message that has failed, and the
// messages after it do not use up their attempts.
func (r *receive) lookAt(ctx context.Context, master *lookup.Broker) error {
	group, err := r.groupAt(ctx, master)
	if err != nil {
		return err
	}
	release, err := r.Slots.Acquire(ctx, master.Address)
	if err != nil {
		return err
	}
	defer release()
	each, least := r.Max, largePop
	if group.ConsumeMessageOrderly {
		each, least = 1, 1
	}
	var bytes, largest int
	for range r.Max {
		var size int
		size, err = r.pop(context.WithoutCancel(ctx), master, group, min(each, r.Max-len(r.Messages))) // the caller releases what its client does not get
		bytes += size
		largest = max(largest, size)
		if err != nil || size < least || bytes >= maxSeriesBytes || len(r.Messages) >= r.Max {
			break
		}
	}
	switch {
	case len(r.Messages) > 0:
		r.Reserve(bytes, largest)
	case err == nil:
		r.empty = append(r.empty, source{master, group.ConsumeMessageOrderly})
	}
	return err
}

// pop appends up to count messages to r.Messages, and returns the bytes of the response.
func (r *receive) pop(ctx context.Context, master *lookup.Broker, group *protocol.SubscriptionGroupConfig, count int) (bytes int, err error) {
	sent := time.Now()
	h := &protocol.PopMessageRequest{
		ConsumerGroup: []byte(r.Group), Topic: []byte(r.Topic), QueueID: protocol.AnyQueue, MaxMsgNums: int32(count), Order: group.ConsumeMessageOrderly,
		InvisibleTime: r.Invisible.Milliseconds(), InitMode: protocol.PopFromFirst, BornTime: sent.UnixMilli(),
		ExpressionType: []byte(protocol.ExpressionTag), Expression: []byte("*"),
	}
	resp, err := r.Session.Call(ctx, session.CallTimeout, master, protocol.NewRequest(protocol.PopMessage, h, nil))
	if errcode.Is(err, protocol.PollingTimeout, protocol.PullNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	r.responses = append(r.responses, resp)
	popped, err := popclient.Decode(h, sent, master.Name, resp)
	r.Messages = append(r.Messages, r.pops().DropExhausted(ctx, group, popped)...)
	return len(resp.Body), err
}

// await returns after d, or as soon as one of r.empty has a message. It sets r.first to that broker.
func (r *receive) await(ctx context.Context, d time.Duration) {
	waiting, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	r.first = ""
	if !wake.Sleep(waiting, leastPause) {
		return
	}
	notified, id := make(chan string), []byte(cryptorand.Text())
	for _, from := range r.empty {
		r.Session.Go(func(open context.Context) {
			if !r.notification(waiting, from, id, 2*notifyWait) { // the broker has failed or is busy, which the next look finds
				wake.Sleep(waiting, retryWait)
			}
			select {
			case notified <- from.master.Name:
			case <-waiting.Done(): // withdraw the request, whose notification another consumer would miss
				r.notification(open, from, id, 0)
			}
		})
	}
	select {
	case r.first = <-notified:
	case <-waiting.Done():
	}
}

// notification reports whether a broker has a message within d. It replaces a request with the same id.
func (q *Queue) notification(ctx context.Context, from source, id []byte, d time.Duration) bool {
	resp, err := q.Session.Call(ctx, d+session.CallTimeout, from.master, protocol.NewRequest(protocol.Notification, &protocol.NotificationRequest{
		ConsumerGroup: []byte(q.Group), Topic: []byte(q.Topic), QueueID: protocol.AnyQueue, Order: from.ordered, AttemptID: id,
		PollTime: d.Milliseconds(), BornTime: time.Now().UnixMilli(),
	}, nil))
	var notice protocol.NotificationResponse
	return err == nil && resp.DecodeHeader(&notice) == nil && notice.HasMsg
}
