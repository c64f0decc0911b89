package downlink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/internal/checkpoints"
	"github.com/sluicemq/sluice/sidecar/internal/tracking"
	"github.com/sluicemq/sluice/upstream"
)

const (
	clockInterval = 10 * time.Second // for which a reading of a broker's clock is used
	// unnoticedRestart is the time without a pull in flight in which a broker could restart.
	unnoticedRestart = time.Second

	// A pull is held for minHold until its queue has been connected for that long, and then for maxHold. Apache's
	// broker keeps the pulls of closed connections until their time is over.
	minHold, maxHold = 30 * time.Minute, 6 * time.Hour
	// shortHold is within the two minutes after which servers close a connection that is not kept alive.
	shortHold = 100 * time.Second
)

// followRocketMQ reads the link's topic, or those of its pattern.
func followRocketMQ(ctx context.Context, l *link, up rocketUpstream) error {
	c, err := up.ShareClient(ctx)
	if err != nil {
		return err
	}
	defer c.Release() // after the last commits
	if l.pattern == "" {
		return followTopic(ctx, l, c, newRouteWatch(c.Client, l.From))
	}
	followPattern(ctx, l, c)
	return ctx.Err()
}

// followTopic reads all queues of a RocketMQ topic. It pulls and commits under the group's
// name without joining it: there is nobody to share queues with.
func followTopic(ctx context.Context, l *link, c *upstream.SharedClient, routes *routeWatch) error {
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
				routes.suspect() // its broker may be back before the others notice its absence
			}
		}
		for _, mq := range route.Read {
			if running[mq] == nil {
				p := &puller{link: l, client: c, routes: routes, queue: mq, part: partOf(mq), committed: noCommit}
				if route.Static() { // the position and the local queue stay when the queue moves
					p.part = fmt.Sprintf("(static)/%d", mq.QueueID)
				}
				l.report(p.part, Offline, errConnecting)
				running[mq] = start(ctx, p.run)
			}
		}
		l.answered(whole, 0)
		if !routes.wait(ctx) {
			return ctx.Err()
		}
	}
}

func partOf(q protocol.MessageQueue) string { return fmt.Sprintf("%s/%d", q.BrokerName, q.QueueID) }

// noCommit is puller.committed before the first commit.
const noCommit = -1

// A puller reads one queue. One whose broker is away does not hold up the others.
type puller struct {
	*link
	client *upstream.SharedClient
	routes *routeWatch
	queue  protocol.MessageQueue
	part   string

	at        checkpoints.Checkpoint // where the next pull begins
	started   bool                   // at is set
	committed int64                  // the last offset that this puller has committed
	master    string                 // its address at the start of the session; "" if there was none
	queueKey  string                 // keeps the commands of a topic with one queue together, whatever their ordering keys
	clock     clock
	reading   client.BrokerClock // from which clock goes on
	warned    bool               // that the broker does not tell its time
	proxied   bool               // a long pull has failed although its connection works

	source   *tracking.Source // nil unless the queue has commands
	reporter *reporter        // likewise; of the session
	stamped  int64            // the offset after the last command
}

func (p *puller) run(ctx context.Context) {
	p.persist(ctx, p.part, p.client.Client, p.session)
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.parts, p.part)
}

func (p *puller) session(ctx context.Context) error {
	p.client.UseRoute(p.From)
	defer p.client.UseRoute(p.From) // a failure may be a fail-over
	if err := p.begin(ctx); err != nil {
		return err
	}
	defer p.startReports(ctx)()
	// The first pull is answered at once, and with little, in case that the last one was too much for the link.
	request := client.PullRequest{Queue: p.queue, Group: p.Group, Subscription: p.Tags, Max: 1}
	for connected := time.Now(); ctx.Err() == nil; {
		request.Offset = p.at.Next
		began, first := time.Now(), request.Suspend == 0
		result, err := p.pull(ctx, request)
		if err != nil {
			return err
		}
		pulled := time.Now()
		if err := p.take(ctx, result, first); err != nil {
			return err
		}
		if err := p.commit(ctx, first); err != nil {
			return err
		}
		p.answered(p.part, result.Max-p.at.Next)
		unobserved := !result.Checked && len(result.Messages) > 0 && time.Since(pulled) > unnoticedRestart
		if !first && p.at.Next == request.Offset { // a broker that holds no pulls is not asked without a pause
			wake.Sleep(ctx, time.Second-time.Since(began))
		}
		request.Suspend, request.Max = p.hold(ctx, time.Since(connected)), min(2*request.Max, batchSize)
		if unobserved { // the next pull counts as a first one
			request.Suspend = 0
		}
	}
	return ctx.Err()
}

// begin makes the position durable before a session pulls from it, because that pull ends a reset's announcement.
func (p *puller) begin(ctx context.Context) error {
	route, err := p.client.Route(ctx, p.From)
	if err != nil {
		return err
	}
	p.master, _ = route.Master(p.queue.BrokerName)
	if len(route.Read) == 1 && p.pattern == "" && lookup.IsCommandTopic(p.From) {
		p.queueKey = p.part
	}
	if !p.started {
		if err := p.subscribe(ctx, route); err != nil {
			return err
		}
		p.started = true
	}
	return p.save(ctx, p.part, p.at)
}

// hold returns how long the broker may hold the next pull.
func (p *puller) hold(ctx context.Context, connected time.Duration) time.Duration {
	if p.proxied || p.client.KeepAlive(ctx, p.queue) != nil { // the pull reports a lasting failure
		return shortHold
	}
	if connected < minHold {
		return minHold
	}
	return maxHold
}

// pull makes one request, and draws the conclusions for routes and later holds.
func (p *puller) pull(ctx context.Context, request client.PullRequest) (client.CheckedPull, error) {
	began := time.Now()
	result, err := p.client.PullChecked(ctx, request, p.at.Epoch)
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

// take stores what a pull has brought, and moves the position. Before a first pull, the broker may have restarted.
func (p *puller) take(ctx context.Context, result client.CheckedPull, first bool) error {
	if first && !result.Checked && !result.Reset {
		asked := p.at
		if err := p.verify(ctx, result.PullResult); err != nil || p.at != asked {
			p.moved(asked.Next)
			return err
		}
	}
	if result.Status == client.PullOffsetIllegal {
		defer p.moved(p.at.Next)
		return p.redirect(ctx, result)
	}
	arrivals := p.arrivals(result.Messages)
	if slices.ContainsFunc(arrivals, p.needsClock) {
		if err := p.readClock(ctx); err != nil {
			return err
		}
		for i := range arrivals {
			arrivals[i].stored = p.reading.StoredAt(arrivals[i].record)
		}
	}
	stamped := p.stamp(arrivals)
	if err := p.land(ctx, p.part, arrivals, p.clock); err != nil {
		return err
	}
	p.stamped = stamped
	if result.Next >= p.at.Next { // a slave of Apache's that is behind names its own end
		p.at.Next, p.at.Epoch = result.Next, result.Epoch
	}
	return nil
}

// commit saves the position and makes it the group's offset, from which the broker learns what the edge lacks. After a
// first pull it commits even an unchanged one, which the broker may have lost.
func (p *puller) commit(ctx context.Context, first bool) error {
	if err := p.save(ctx, p.part, p.at); err != nil || !first && p.at.Next == p.committed {
		return err
	}
	ctx, cancel := lingering(ctx)
	defer cancel()
	if err := p.commitOffset(ctx); err != nil {
		return err
	}
	p.committed = p.at.Next
	return nil
}

func (p *puller) arrivals(messages []*message.Message) (arrivals []arrival) {
	key := p.part
	if p.pattern != "" { // it would become the record's key at Kafka; the mark selects the local queue instead
		key = ""
	}
	for _, m := range messages {
		props := message.ParseProperties(m.Properties)
		if !wanted(p.Tags, props[message.PropertyTags]) {
			continue
		}
		arrivals = append(arrivals, arrival{
			Message: ingest.Message{Body: m.Body, Flag: m.Flag, SysFlag: m.SysFlag, BornTimestamp: m.BornTimestamp,
				ID: message.OffsetID(m.StoreHost, m.PhysicalOffset), OrderingKey: key, QueueKey: p.queueKey, Mark: p.markOf(p.part, positionOf(m))},
			properties: props, stored: p.reading.StoredAt(m), place: fmt.Sprintf("%s %s offset %d", p.From, p.part, m.QueueOffset),
			replyTo: p.returnAddress(m, props), record: m,
		})
	}
	return arrivals
}

func positionOf(m *message.Message) position {
	return position{offset: m.QueueOffset, stored: time.UnixMilli(m.StoreTimestamp).UnixNano()}
}

func takesAllTags(expression string) bool { return expression == "" || expression == "*" }

// wanted compares the text of a tag: brokers compare hashes only.
func wanted(expression, tag string) bool {
	return takesAllTags(expression) ||
		slices.ContainsFunc(strings.Split(expression, "||"), func(t string) bool { return strings.TrimSpace(t) == tag })
}

// needsClock reports whether the broker's clock must be read for a message. An earlier reading expires none, because
// that clock may have been set since.
func (p *puller) needsClock(a arrival) bool {
	ttl := p.ttl(&a)
	return ttl > 0 && (time.Since(p.clock.at) >= clockInterval || p.clock.since(a.stored) >= ttl)
}

func (p *puller) readClock(ctx context.Context) error {
	reading, err := p.client.BrokerClock(ctx, p.queue)
	// Apache's broker denies the request to a user who may only subscribe.
	rejection, rejected := errors.AsType[*protocol.Error](err)
	if errors.Is(err, client.ErrNoClock) || rejected && rejection.Code == protocol.NoPermission {
		if !p.warned {
			p.log.Warn("times to live depend on the clock of this host", "queue", p.part, "err", err)
		}
		reading.Now, p.warned = time.Now(), true
	} else if err != nil {
		return fmt.Errorf("ask the broker for its time: %w", err)
	}
	p.reading, p.clock = reading, clock{reading.Now, time.Now()}
	return nil
}
