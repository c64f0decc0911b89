package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
)

// sendWithRetries sends out until it is stored, the attempts are used up or ctx ends. Attempts do not count if a
// fail-over explains their failure, or if they wait for the broker that may have the messages. The first attempt goes
// to *at if that is set, and else to a queue chosen for m. It leaves the last attempt's placement in *at.
func (p *Producer) sendWithRetries(ctx context.Context, topic string, m *Message, out *outgoing, at *placement) (SendResult, error) {
	if out.slot == nil && p.o.Retries > 0 && !out.oneWay && !out.reply {
		p.c.slots.number(out)
		defer p.c.slots.release(out)
	}
	deadline, _ := ctx.Deadline()
	halfTime := deadline.Add(-time.Until(deadline) / 2)
	var last, rejection error
	stay := false
	for attempt, counted := 0, 0; ; attempt++ {
		changed := p.c.MasterChanged()
		var err error
		if stay || attempt == 0 && at.route != nil {
			p.followKnownRoute(at)
		} else if route, routeErr := p.route(ctx, topic); routeErr == nil {
			err = p.placeAgain(route, m, out, at, last)
		} else if err = fmt.Errorf("send to %s: %w", m.Topic, routeErr); !p.c.interrupted(err) {
			return SendResult{}, out.doubt.qualify(err)
		}
		if err == nil {
			var result SendResult
			if result, err = p.attempt(ctx, at, out, stay || counted < p.o.Retries); err == nil {
				return result, nil
			}
		}
		if _, rejected := errors.AsType[*protocol.Error](err); rejected {
			rejection = err
		} else if rejection != nil && expired(ctx) { // a server that lets sends wait before it rejects them has used up the time
			err = fmt.Errorf("%w; before that: %s", err, rejection.Error())
		}
		last = err
		refresh := p.c.refreshAfter(topic, err)
		stay = p.o.Retries > 0 && p.staysAt(ctx, at, out, err, halfTime)
		waits := stay || p.repeatsWithoutMaster(err)
		if !waits {
			if counted++; counted > p.o.Retries || !retryable(err) && !p.movesForTimers(at, out, err) {
				return SendResult{}, out.doubt.qualify(err)
			}
		}
		if waits && attempt >= p.o.Retries {
			wake.SleepOr(ctx, min(masterPause, p.o.Timeout/8), changed)
		} else {
			refresh.wait(ctx, err)
		}
		if expired(ctx) {
			return SendResult{}, out.doubt.qualify(err)
		}
	}
}

// attempt sends one request. If a retry could go to another broker, it leaves half of the time for that.
func (p *Producer) attempt(ctx context.Context, at *placement, out *outgoing, retries bool) (SendResult, error) {
	if deadline, _ := ctx.Deadline(); retries && p.canMove(at, out, time.Until(deadline)/2) {
		limited, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
		ctx = limited
	}
	return p.send(ctx, at.route, at.queue, out)
}

// movesForTimers reports whether a broker has no timers and another may have them.
func (p *Producer) movesForTimers(at *placement, out *outgoing, err error) bool {
	return errors.Is(err, errNoTimers) && p.canMove(at, out, math.MaxInt64)
}

// repeatsWithoutMaster reports whether a send that failed with err goes on until its deadline.
func (p *Producer) repeatsWithoutMaster(err error) bool {
	return p.o.Retries > 0 && p.c.interrupted(err)
}

// placeAgain updates *at for the attempt that follows the failure last.
func (p *Producer) placeAgain(route *Route, m *Message, out *outgoing, at *placement, last error) error {
	if at.fixed && !hasCode(last, protocol.TopicNotExist) {
		at.follow(route)
		return nil
	}
	next, err := p.place(route, m, brokerWish{at.queue.BrokerName, out.timer})
	if err == nil {
		*at = next
	} else if at.route != nil {
		return nil // the only broker has left the route, and may be back before the route says so
	}
	return err
}
