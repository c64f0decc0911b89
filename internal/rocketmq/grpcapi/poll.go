package grpcapi

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

const (
	defaultPoll = 20 * time.Second
	maxPoll     = time.Minute
	// notifyWait bounds one wait at a broker. A broker notifies one consumer at a time, which may have left.
	notifyWait = 5 * time.Second
)

var (
	errNoMessage = failf(rmqv2.Code_MESSAGE_NOT_FOUND, "no new message")
	// errTopicPending means that the first message will create the topic.
	errTopicPending = errors.New("the topic does not exist yet")
)

// A source is a broker as one receive reads it.
type source struct {
	*lookup.Broker
	group *protocol.SubscriptionGroupConfig
	queue int32 // or protocol.AnyQueue
}

// pollEnd returns when the client wants to hear that there is no message.
func (r *receiver) pollEnd() time.Time {
	wait := defaultPoll
	if asked := r.request.LongPollingTimeout; asked != nil {
		wait = min(asked.AsDuration(), maxPoll)
	}
	if deadline, limited := r.ctx.Deadline(); limited {
		left := time.Until(deadline)
		wait = min(wait, left-min(left/4, time.Second))
	}
	return time.Now().Add(wait)
}

// poll pops until there are messages or the time is over.
func (r *receiver) poll() error {
	end := r.pollEnd()
	r.subscription = r.session.subscribe(r.topic, r.request.Group.Name)
	for empty := 0; ; {
		err := r.session.withRoute(r.ctx, r.topic, r.popAny)
		if err == nil {
			r.session.member.noteReceive(r.request.Group.Name, &r.filter)
		}
		switch {
		case len(r.received) > 0:
			return nil
		case err != nil && !errors.Is(err, errTopicPending):
			return err
		case !time.Now().Before(end):
			return errNoMessage
		}
		found, err := r.wait(min(time.Until(end), notifyWait), err != nil, empty)
		if err != nil {
			return err
		}
		empty++
		if !found {
			empty = 0
		}
	}
}

// brokers returns where to look for messages, in order. A push consumer has one receive open for each broker. Any
// other consumer would wait at an empty broker while the next has messages.
func (r *receiver) brokers(route *route) []*lookup.Broker {
	readable := slices.DeleteFunc(slices.Clone(route.Brokers), func(b *lookup.Broker) bool { return b.Read == 0 })
	first := slices.IndexFunc(readable, func(b *lookup.Broker) bool { return b.Name == r.first })
	switch {
	case len(readable) < 2:
		return readable
	case first < 0:
		first = rand.IntN(len(readable))
	case r.request.AutoRenew && r.first == r.request.MessageQueue.GetBroker().GetName():
		return readable[first : first+1]
	}
	return slices.Concat(readable[first:], readable[:first])
}

// popAny fills r.received from the first broker that has messages. While one broker responds, it ignores those that are away.
func (r *receiver) popAny(route *route) error {
	brokers := r.brokers(route)
	if len(brokers) == 0 {
		return errNotReadable(route.Topic)
	}
	r.empty = nil
	var failed error
	for _, b := range brokers {
		from, promising, err := r.probe(b, len(brokers) > 1)
		if promising {
			err = r.popAt(from)
		}
		switch {
		case len(r.received) > 0:
			return nil
		case err == nil:
			r.empty = append(r.empty, from)
		case errcode.Is(err, protocol.TopicNotExist) && route.pending:
			return errTopicPending
		case failed == nil || isAway(failed):
			failed = err
		}
	}
	if len(r.empty) > 0 && isAway(failed) {
		return nil
	}
	return failed
}

func isAway(err error) bool { return mayHaveMoved(err) || errors.Is(err, context.DeadlineExceeded) }

// probe reports whether a pop at a broker is worthwhile. One of several brokers is asked first, because that question
// can be given up if the broker hangs, and a pop cannot.
func (r *receiver) probe(b *lookup.Broker, several bool) (from source, promising bool, err error) {
	if b.Address == "" {
		return from, false, errNoMaster(b.Name, r.topic)
	}
	ctx := r.ctx
	if several {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
	}
	group, err := r.session.groupAt(ctx, r.request.Group.Name, b.Address)
	if err != nil {
		return from, false, err
	}
	from = source{b, group, protocol.AnyQueue}
	if several {
		promising, err = r.notification(ctx, from, r.pop.AttemptID, 0)
		return from, promising, err
	}
	// The push consumer of a FIFO group has one receive open for each queue.
	if id := r.request.MessageQueue.GetId(); group.ConsumeMessageOrderly && r.request.AutoRenew && id >= 0 && id < b.Read {
		from.queue = id
	}
	return from, true, nil
}

// wait returns after at most d, and earlier with true if a broker has a message. empty is how many of the last
// notifications have led to none, as happens when a filter rejects them.
func (r *receiver) wait(d time.Duration, topicPending bool, empty int) (found bool, err error) {
	ctx, cancel := context.WithTimeout(r.ctx, d+remoting.DefaultCallTimeout)
	defer cancel()
	defer context.AfterFunc(r.stopping, cancel)()
	defer context.AfterFunc(r.session.terminated, cancel)()
	switch {
	case topicPending:
		wake.Sleep(ctx, min(d, 250*time.Millisecond))
	case d < 100*time.Millisecond: // a broker responds 50 ms early
		wake.Sleep(ctx, d)
	case empty < 4 || wake.Sleep(ctx, 10*time.Millisecond):
		found, err = r.awaitAny(ctx, d)
	}
	if r.ctx.Err() != nil || r.stopping.Err() != nil || r.session.terminated.Err() != nil {
		return false, errNoMessage
	}
	if mayHaveMoved(err) { // the next pop finds the new master, or reports the failure
		r.session.routes.invalidate(r.topic)
		wake.Sleep(ctx, min(d, 100*time.Millisecond))
		return false, nil
	}
	return found, err
}

// awaitAny waits at the brokers that had no message, and returns the first response. When ctx ends, it withdraws
// the other requests, whose notifications other consumers would miss.
func (r *receiver) awaitAny(ctx context.Context, d time.Duration) (found bool, err error) {
	if len(r.empty) == 1 {
		r.first = r.empty[0].Name
		return r.notification(ctx, r.empty[0], r.pop.AttemptID, d)
	}
	type response struct {
		broker string
		found  bool
		err    error
	}
	responses, id := make(chan response), []byte(cryptorand.Text())
	for _, from := range r.empty {
		r.session.tasks.Go(func() {
			found, err := r.notification(ctx, from, id, d)
			select {
			case responses <- response{from.Name, found, err}:
			case <-ctx.Done():
				_, _ = r.notification(r.session.ctx, from, id, 0) // else it ends within notifyWait
			}
		})
	}
	select {
	case first := <-responses:
		r.first = first.broker
		return first.found, first.err
	case <-ctx.Done():
		return false, nil
	}
}

// notification asks a broker whether it has a message within d. It replaces a request with the same attempt id.
func (r *receiver) notification(ctx context.Context, from source, attempt []byte, d time.Duration) (found bool, err error) {
	resp, err := r.session.request(ctx, from.Address, protocol.Notification, &protocol.NotificationRequest{
		ConsumerGroup: r.pop.ConsumerGroup, Topic: r.pop.Topic, QueueID: from.queue, Order: from.group.ConsumeMessageOrderly, AttemptID: attempt,
		PollTime: d.Milliseconds(), BornTime: time.Now().UnixMilli(),
	}, nil)
	var notice protocol.NotificationResponse
	if err == nil {
		err = resp.DecodeHeader(&notice)
	}
	if notice.PollingFull {
		err = failf(rmqv2.Code_TOO_MANY_REQUESTS, "too many consumers wait at the broker %s", from.Name)
	}
	return notice.HasMsg, err
}
