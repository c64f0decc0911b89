package downlink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream"
)

const (
	clockInterval = 10 * time.Second // for which a reading of a broker's clock is used
	// unnoticedRestart is the time without a pull in flight in which a broker could restart.
	unnoticedRestart = time.Second

	// A pull is held for as long as its queue has been connected, within these bounds. Apache's broker keeps the
	// pulls of closed connections until their time is over.
	minHold, maxHold = 30 * time.Minute, 6 * time.Hour
	// shortHold is within the two minutes after which servers close a connection that is not kept alive.
	shortHold = 100 * time.Second
)

// followTopic reads all queues of a RocketMQ topic. It pulls and commits under the group's
// name without joining it: there is nobody to share queues with.
func followTopic(ctx context.Context, l *link, up rocketUpstream) error {
	c, err := up.ShareClient(ctx)
	if err != nil {
		return err
	}
	defer c.Release() // after the last commits
	routes := &routeWatch{client: c.Client, topic: l.From}
	running := map[protocol.MessageQueue]func(){}
	defer func() {
		for _, stop := range running {
			stop()
		}
	}()
	for {
		route, err := routes.current(ctx)
		if err != nil {
			return err
		} else if len(route.Read) == 0 {
			return fmt.Errorf("topic %s has no queue that may be read", l.From)
		}
		for mq, stop := range running {
			if !slices.Contains(route.Read, mq) {
				stop()
				delete(running, mq)
			}
		}
		for _, mq := range route.Read {
			if running[mq] == nil {
				p := &puller{link: l, client: c, routes: routes, queue: mq, part: fmt.Sprintf("%s/%d", mq.BrokerName, mq.QueueID)}
				l.report(p.part, Offline, errConnecting)
				running[mq] = start(ctx, p.run)
			}
		}
		l.answered(whole, 0)
		if !wake.Sleep(ctx, routeInterval) {
			return ctx.Err()
		}
	}
}

// A puller reads one queue. One whose broker is away does not hold up the others.
type puller struct {
	*link
	client *upstream.SharedClient
	routes *routeWatch
	queue  protocol.MessageQueue
	part   string

	committed, next int64    // they differ while a commit is owed
	started         bool     // committed has been read from the broker
	last            position // of the last message that was stored or skipped
	clock           clock
	warned          bool // that the broker does not tell its time
	proxied         bool // a long pull has failed although its connection works
}

func (p *puller) run(ctx context.Context) {
	p.last = p.loadPosition(p.part)
	p.persist(ctx, p.part, p.client.Client, p.session)
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.parts, p.part)
}

func (p *puller) session(ctx context.Context) error {
	p.client.UseRoute(p.From)
	defer p.client.UseRoute(p.From) // a failure may be a fail-over
	if err := p.synchronize(ctx); err != nil {
		return err
	}
	// The first pull is answered at once, and with little, in case that the last one was too much for the link.
	request := client.PullRequest{Queue: p.queue, Group: p.Group, Subscription: p.Tags, Max: 1}
	for connected := time.Now(); ctx.Err() == nil; {
		request.Offset = p.next
		began := time.Now()
		result, err := p.pull(ctx, request)
		pulled := time.Now()
		if err == nil {
			err = p.take(ctx, result)
		}
		if err == nil && time.Since(pulled) > unnoticedRestart {
			err = p.resume(ctx)
		}
		if err != nil {
			return err
		}
		p.answered(p.part, result.Max-p.next)
		if request.Suspend > 0 && p.next == request.Offset { // a broker that holds no pulls is not asked without a pause
			wake.Sleep(ctx, time.Second-time.Since(began))
		}
		request.Suspend, request.Max = p.hold(ctx, time.Since(connected)), min(2*request.Max, batchSize)
	}
	return ctx.Err()
}

// hold returns how long the broker may hold the next pull.
func (p *puller) hold(ctx context.Context, connected time.Duration) time.Duration {
	if p.proxied || p.client.KeepAlive(ctx, p.queue) != nil { // the pull reports a lasting failure
		return shortHold
	}
	return min(max(connected, minHold), maxHold)
}

// pull makes one request, and draws the conclusions for routes and later holds.
func (p *puller) pull(ctx context.Context, request client.PullRequest) (client.PullResult, error) {
	began := time.Now()
	result, err := p.client.Pull(ctx, request)
	failure, responded := errors.AsType[*protocol.Error](err)
	switch {
	case responded && failure.Code == protocol.SystemError && time.Since(began) > shortHold:
		p.proxied = true // Apache's proxy closes its own idle connections to brokers
	case err != nil:
	case result.Status == client.PullFound:
		p.client.UseRoute(p.From)
	case result.Status == client.PullNoMatched && request.Suspend > 0 && time.Since(began) < request.Suspend:
		p.routes.suspect() // a Sluice broker ends a long pull in this way when the topic gets more queues
	}
	return result, err
}

// resume corrects p.next after a time in which the broker may have lost data.
func (p *puller) resume(ctx context.Context) error {
	next, err := p.resumeOffset(ctx, p.next)
	if err == nil {
		p.next = next
	}
	return err
}

// take stores what a pull has brought, and commits.
func (p *puller) take(ctx context.Context, result client.PullResult) error {
	if result.Status == client.PullOffsetIllegal && p.next > 0 {
		p.missed.Add(max(result.Min-p.next, 0))
		if p.next > result.Max {
			var err error
			if result.Next, err = p.offsetAfterOverflow(ctx, result); err != nil {
				return err
			}
		} else if result.Next <= p.last.offset { // a reset
			p.last = position{}
		}
		p.log.Warn("the upstream queue does not go on where the downlink was", "queue", p.part, "from", p.next, "to", result.Next)
	}
	arrivals := p.arrivals(result.Messages)
	if slices.ContainsFunc(arrivals, func(a arrival) bool { return p.ttl(&a) > 0 }) {
		if err := p.readClock(ctx); err != nil {
			return err
		}
	}
	if err := p.land(ctx, p.part, arrivals, p.clock); err != nil {
		return err
	}
	if n := len(result.Messages); n > 0 {
		p.last = positionOf(result.Messages[n-1])
	}
	p.next = result.Next
	return p.commit(ctx)
}

// commit makes p.next the group's offset, unless it is that already.
func (p *puller) commit(ctx context.Context) error {
	if p.next == p.committed {
		return nil
	}
	if err := p.flush(ctx); err != nil {
		return err
	}
	ctx, cancel := lingering(ctx)
	defer cancel()
	if err := p.client.CommitOffset(ctx, p.Group, p.queue, p.next); err != nil {
		return err
	}
	p.committed = p.next
	return nil
}

func (p *puller) arrivals(messages []*message.Message) (arrivals []arrival) {
	cursor := p.cursorOf(p.part)
	for _, m := range messages {
		props := message.ParseProperties(m.Properties)
		if !wanted(p.Tags, props[message.PropertyTags]) {
			continue
		}
		arrivals = append(arrivals, arrival{
			Message: ingest.Message{Body: m.Body, Flag: m.Flag, SysFlag: m.SysFlag, BornTimestamp: m.BornTimestamp,
				ID: message.OffsetID(m.StoreHost, m.PhysicalOffset), OrderingKey: p.part, Mark: positionOf(m).mark(cursor)},
			properties: props, stored: time.UnixMilli(m.StoreTimestamp), place: fmt.Sprintf("%s %s offset %d", p.From, p.part, m.QueueOffset),
		})
	}
	return arrivals
}

// wanted compares the text of a tag: brokers compare hashes only.
func wanted(expression, tag string) bool {
	return expression == "" || expression == "*" ||
		slices.ContainsFunc(strings.Split(expression, "||"), func(t string) bool { return strings.TrimSpace(t) == tag })
}

func (p *puller) readClock(ctx context.Context) error {
	if !p.clock.at.IsZero() && time.Since(p.clock.at) < clockInterval {
		return nil
	}
	said, err := p.client.BrokerTime(ctx, p.queue)
	// Apache's broker denies the request to a user who may only subscribe.
	rejection, rejected := errors.AsType[*protocol.Error](err)
	if errors.Is(err, client.ErrNoClock) || rejected && rejection.Code == protocol.NoPermission {
		if !p.warned {
			p.log.Warn("times to live depend on the clock of this host", "queue", p.part, "err", err)
		}
		said, p.warned = time.Now(), true
	} else if err != nil {
		return fmt.Errorf("ask the broker for its time: %w", err)
	}
	p.clock = clock{said, time.Now()}
	return nil
}
