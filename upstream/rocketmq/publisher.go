package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A publisher is the forward.Publisher of one batch.
type publisher struct {
	ctx   context.Context
	s     *Driver
	t     *forward.Transfer
	state *forward.State
	topic string            // upstream
	rest  []message.Message // that the next request may have; nil after Close

	route  *client.Route
	target protocol.MessageQueue
	conn   *brokerConn
	plain  *plainSend // nil until a broker without cursors gets a request
}

// Open implements forward.Driver.
func (s *Driver) Open(ctx context.Context, t *forward.Transfer) forward.Publisher {
	return &publisher{ctx: ctx, s: s, t: t, state: t.State, topic: t.UpstreamTopic()}
}

// Connect finds the broker, and opens its cursor if it has one.
func (p *publisher) Connect(ms []message.Message) (forward.Caps, error) {
	p.rest = ms
	if err := p.findTarget(); err != nil {
		return forward.Caps{}, err
	}
	st := p.state
	oversized := p.conn.exceedsLimit(&ms[0]) // the limit may have been raised
	if st.Ticket == 0 || st.Site.Addr != p.conn.addr || st.Target != p.target || oversized {
		if p.t.Pipelining() {
			return forward.Caps{}, forward.ErrRestart
		}
		idempotent, err := p.open()
		if err == nil && !idempotent && p.t.Shrinks && p.t.Compression == forward.Auto {
			err = fmt.Errorf("%w: plain sends do not compress it", forward.ErrRestart)
		}
		if err != nil || !idempotent {
			return forward.Caps{Dedup: forward.DedupNone}, err
		}
	}
	return forward.Caps{Dedup: forward.DedupCursor, Pipelined: true}, nil
}

// Prepare returns an idempotent produce request if the source has a ticket, and otherwise a plain send.
func (p *publisher) Prepare(ms []message.Message, slots []forward.Slot) (forward.Request, error) {
	p.rest = ms
	switch {
	case p.state.Ticket == 0:
		return p.preparePlain(slots)
	case p.conn.exceedsLimit(&ms[0]):
		return nil, &forward.RejectedError{Reason: fmt.Sprintf("the message body of %d bytes is over the limit of %d", len(ms[0].Body), p.conn.maxBody.Load())}
	}
	return &request{publisher: p, conn: p.conn, target: p.target, slots: slots}, nil
}

// Close implements forward.Publisher.
func (p *publisher) Close() {
	if p.rest = nil; p.plain != nil {
		p.plain.release()
	}
}

// Explain classifies a failure, and has the route refreshed.
func (p *publisher) Explain(err error) error {
	if forward.Rejection(err) != nil || errors.Is(err, forward.ErrRestart) {
		return err
	}
	code := codeOf(err)
	if code == protocol.LandingStale {
		err = fmt.Errorf("%w: %w", forward.ErrFenced, err)
	} else if !p.t.Retried && p.ctx.Err() == nil && p.route != nil {
		p.s.producer.RouteFailed(p.ctx, p.topic, err)
	}
	switch {
	case curable(err), p.route != nil && errors.As(err, new(lookup.AwayError)): // the refreshed route may have the broker
		return &forward.StaleError{Err: err}
	case code == protocol.SystemBusy && forward.RetryAfter(err) == 0:
		return &forward.BusyError{After: forward.BusyPause, Err: err, Fault: true}
	}
	return err
}

// findTarget chooses the upstream queue and its broker, and registers requesters there.
func (p *publisher) findTarget() (err error) {
	if p.route, err = p.s.producer.Route(p.ctx, p.topic); err != nil {
		return err
	}
	if len(p.route.Write) == 0 {
		return fmt.Errorf("topic %s has no writable queue", p.topic)
	}
	queues := forward.Queues{Topic: p.route.Topic, Write: p.route.Write, Provisional: p.route.Provisional}
	if !p.t.Unordered {
		queues.Away, p.state.Keyed = p.route.AwaitsMaster, p.state.Keyed || p.hasKey()
	}
	p.target = p.s.Ledger().ChooseTarget(p.state, &queues)
	addr, ok := p.route.Master(p.target.BrokerName)
	if !ok {
		return fmt.Errorf("ordering keys wait for their queue of topic %s: %w", p.topic, lookup.AwayError(p.target.BrokerName))
	}
	if conn := p.s.conn(addr); conn != p.conn {
		p.conn = conn
		p.s.replies.register(p.ctx, addr, p.rest)
	}
	return nil
}

// hasKey reports whether one of the remaining messages has an ordering key.
func (p *publisher) hasKey() bool {
	name := cmp.Or(p.t.KeyProperty, p.t.OrderingKey, message.PropertyShardingKey)
	for i := range p.rest {
		if _, ok := message.Property(p.rest[i].Properties, name); ok {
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
