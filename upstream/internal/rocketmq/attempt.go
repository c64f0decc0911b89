package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/forward"
	"github.com/sluicemq/sluice/internal/lookup"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// attempt is the forward.Publisher of one batch.
type attempt struct {
	ctx   context.Context
	s     *Driver
	t     *forward.Transfer
	state *forward.State
	topic string            // upstream
	rest  []message.Message // not accepted or sent yet; nil after Close

	route  *client.Route
	target protocol.MessageQueue
	conn   *brokerConn
	plain  *plainSend // nil until a broker without cursors gets a request
}

// Open implements forward.Driver.
func (s *Driver) Open(ctx context.Context, t *forward.Transfer) forward.Publisher {
	return &attempt{ctx: ctx, s: s, t: t, state: t.State, topic: t.UpstreamTopic()}
}

// Connect finds the broker, and opens its cursor if it has one.
func (a *attempt) Connect(ms []message.Message) (forward.Caps, error) {
	a.rest = ms
	if err := a.findTarget(); err != nil {
		return forward.Caps{}, err
	}
	st := a.state
	oversized := a.conn.exceedsLimit(&ms[0]) // the limit may have been raised
	if st.Ticket == 0 || st.Site.Addr != a.conn.addr || st.Target != a.target || oversized {
		if a.t.Pipelining() {
			return forward.Caps{}, forward.ErrRestart
		}
		idempotent, err := a.open()
		if err != nil || !idempotent {
			return forward.Caps{Dedup: forward.DedupNone}, err
		}
	}
	return forward.Caps{Dedup: forward.DedupCursor, Pipelined: true}, nil
}

// Prepare returns an idempotent produce request if the source has a ticket, and otherwise a plain send.
func (a *attempt) Prepare(ms []message.Message, slots []forward.Slot) (forward.Request, error) {
	switch {
	case a.state.Ticket == 0:
		return a.preparePlain(slots)
	case a.conn.exceedsLimit(&ms[0]):
		return nil, &forward.RejectedError{Reason: fmt.Sprintf("the message body of %d bytes is over the limit of %d", len(ms[0].Body), a.conn.maxBody.Load())}
	}
	return &request{attempt: a, conn: a.conn, target: a.target, slots: slots}, nil
}

// Close implements forward.Publisher.
func (a *attempt) Close() {
	if a.rest = nil; a.plain != nil {
		a.plain.release()
	}
}

// Explain classifies a failure, and has the route refreshed.
func (a *attempt) Explain(err error) error {
	if forward.Rejection(err) != nil || errors.Is(err, forward.ErrRestart) {
		return err
	}
	code := codeOf(err)
	if code == protocol.LandingStale {
		err = fmt.Errorf("%w: %w", forward.ErrFenced, err)
	} else if !a.t.Retried && a.ctx.Err() == nil && a.route != nil {
		a.s.producer.RouteFailed(a.ctx, a.topic, err)
	}
	switch {
	case curable(err), a.route != nil && errors.As(err, new(lookup.AwayError)): // the refreshed route may have the broker
		return &forward.StaleError{Err: err}
	case code == protocol.SystemBusy && forward.RetryAfter(err) == 0:
		return &forward.BusyError{After: forward.BusyPause, Err: err}
	}
	return err
}

// findTarget chooses the upstream queue and its broker, and registers requesters there.
func (a *attempt) findTarget() (err error) {
	if a.route, err = a.s.producer.Route(a.ctx, a.topic); err != nil {
		return err
	}
	if len(a.route.Write) == 0 {
		return fmt.Errorf("topic %s has no writable queue", a.topic)
	}
	queues := forward.Queues{Topic: a.route.Topic, Write: a.route.Write, Provisional: a.route.Provisional}
	if !a.t.Unordered {
		queues.Away, a.state.Keyed = a.route.AwaitsMaster, a.state.Keyed || a.hasKey()
	}
	a.target = a.s.Ledger().ChooseTarget(a.state, &queues)
	addr, ok := a.route.Master(a.target.BrokerName)
	if !ok {
		return fmt.Errorf("ordering keys wait for their queue of topic %s: %w", a.topic, lookup.AwayError(a.target.BrokerName))
	}
	if conn := a.s.conn(addr); conn != a.conn {
		a.conn = conn
		a.s.replies.register(a.ctx, addr, a.rest)
	}
	return nil
}

// hasKey reports whether one of the remaining messages has an ordering key.
func (a *attempt) hasKey() bool {
	name := cmp.Or(a.t.KeyProperty, a.t.OrderingKey, message.PropertyShardingKey)
	for i := range a.rest {
		if _, ok := message.Property(a.rest[i].Properties, name); ok {
			return true
		}
	}
	return false
}

// codeOf returns the response code in err, or Success if it has none.
func codeOf(err error) protocol.ResponseCode {
	if response, ok := errors.AsType[*protocol.Error](err); ok {
		return response.Code
	}
	return protocol.Success
}

// curable reports whether a new cursor or a fresh route may end the failure.
func curable(err error) bool {
	switch codeOf(err) {
	case protocol.LandingStale, protocol.TopicNotExist, protocol.NoPermission, protocol.SystemError, protocol.InvalidParameter,
		protocol.NoBuyerID, protocol.NotInCurrentUnit, protocol.NotLeaderForQueue, protocol.GoAway:
		return true
	}
	return false
}
