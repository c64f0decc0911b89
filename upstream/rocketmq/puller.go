package rocketmq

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
	"github.com/sluicemq/sluice/upstream/fetch"
)

const (
	// pullBatch is the most messages of one queue that are fetched and not committed.
	pullBatch = 32

	clockInterval = 10 * time.Second // for which a reading of a broker's clock is used
	// unnoticedRestart is the time without a pull in flight in which a broker could restart.
	unnoticedRestart = time.Second

	// A pull is held for minHold until its queue has been connected for that long, and then for maxHold. Apache's
	// broker keeps the pulls of closed connections until their time is over.
	minHold, maxHold = 30 * time.Minute, 6 * time.Hour
	// shortHold is within the two minutes after which servers close a connection that is not kept alive.
	shortHold = 100 * time.Second
)

// followTopic reads all queues of a RocketMQ topic. It pulls and commits under the group's
// name without joining it: there is nobody to share queues with.
func followTopic(ctx context.Context, d fetch.Downlink, c *SharedClient, routes *routeWatch) error {
	sub := d.Subscription()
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
			return fmt.Errorf("topic %s has no queue that may be read", sub.From)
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
				p := &puller{Downlink: d, Subscription: sub, client: c, routes: routes, queue: mq, part: partOf(mq), committed: noCommit}
				if route.Static() { // the position and the local queue stay when the queue moves
					p.part = fmt.Sprintf("(static)/%d", mq.QueueID)
				}
				d.Offline(p.part, fetch.ErrConnecting)
				running[mq] = fetch.Start(ctx, p.run)
			}
		}
		d.Online(fetch.Whole, 0)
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
	fetch.Downlink
	fetch.Subscription
	client *SharedClient
	routes *routeWatch
	queue  protocol.MessageQueue
	part   string

	at        fetch.Checkpoint // where the next pull begins
	started   bool             // at is set
	committed int64            // the last offset that this puller has committed
	master    string           // its address at the start of the session; "" if there was none
	queueKey  string           // keeps the commands of a topic with one queue together, whatever their ordering keys
	clock     fetch.Clock
	reading   client.BrokerClock // from which clock goes on
	warned    bool               // that the broker does not tell its time
	proxied   bool               // a long pull has failed although its connection works

	commands fetch.Commands   // nil unless the queue has commands
	reporter *outcomeReporter // likewise; of the session
	stamped  int64            // the offset after the last command
}

func (p *puller) run(ctx context.Context) {
	p.Retry(ctx, p.part, p.client.MasterChanged, p.session)
	p.RemovePart(p.part)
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
		p.Online(p.part, result.Max-p.at.Next)
		unobserved := !result.Checked && len(result.Messages) > 0 && time.Since(pulled) > unnoticedRestart
		if !first && p.at.Next == request.Offset { // a broker that holds no pulls is not asked without a pause
			wake.Sleep(ctx, time.Second-time.Since(began))
		}
		request.Suspend, request.Max = p.hold(ctx, time.Since(connected)), min(2*request.Max, pullBatch)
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
	if len(route.Read) == 1 && p.Pattern == "" && lookup.IsCommandTopic(p.From) {
		p.queueKey = p.part
	}
	if !p.started {
		if err := p.subscribe(ctx, route); err != nil {
			return err
		}
		p.started = true
	}
	return p.Save(ctx, p.part, p.at)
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
	messages, records := p.selectMessages(result.Messages)
	if slices.ContainsFunc(messages, p.needsClock) {
		if err := p.readClock(ctx); err != nil {
			return err
		}
		for i := range messages {
			messages[i].Stored = p.reading.StoredAt(records[i])
		}
	}
	stamped := p.stamp(messages)
	if err := p.Store(ctx, p.part, messages, p.clock); err != nil {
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
	if err := p.Save(ctx, p.part, p.at); err != nil || !first && p.at.Next == p.committed {
		return err
	}
	ctx, cancel := fetch.Lingering(ctx)
	defer cancel()
	if err := p.commitOffset(ctx); err != nil {
		return err
	}
	p.committed = p.at.Next
	return nil
}

// selectMessages returns the pulled messages that have the subscription's tags, and the record of each.
func (p *puller) selectMessages(pulled []*message.Message) (messages []fetch.Message, records []*message.Message) {
	key := p.part
	if p.Pattern != "" { // it would become the record's key at Kafka; the mark selects the local queue instead
		key = ""
	}
	for _, m := range pulled {
		props := message.ParseProperties(m.Properties)
		if !p.wantsTag(props[message.PropertyTags]) {
			continue
		}
		records = append(records, m)
		messages = append(messages, fetch.Message{
			Body: m.Body, Flag: m.Flag, SysFlag: m.SysFlag, BornTimestamp: m.BornTimestamp, Properties: props,
			ID: message.OffsetID(m.StoreHost, m.PhysicalOffset), OrderingKey: key, QueueKey: p.queueKey, ReplyTo: p.returnAddress(m, props),
			Place: fmt.Sprintf("%s %s offset %d", p.From, p.part, m.QueueOffset), Stored: p.reading.StoredAt(m),
			Source: p.part, Position: positionOf(m),
		})
	}
	return messages, records
}

// wantsTag compares the text of a tag: brokers compare hashes only.
func (p *puller) wantsTag(tag string) bool {
	return p.AllTags() || slices.ContainsFunc(strings.Split(p.Tags, "||"), func(t string) bool { return strings.TrimSpace(t) == tag })
}

func positionOf(m *message.Message) fetch.Position {
	return fetch.Position{Offset: m.QueueOffset, Stored: time.UnixMilli(m.StoreTimestamp).UnixNano()}
}

// needsClock reports whether the broker's clock must be read for a message. An earlier reading expires none, because
// that clock may have been set since.
func (p *puller) needsClock(m fetch.Message) bool {
	ttl := p.TimeToLive(m.Properties)
	return ttl > 0 && (time.Since(p.clock.At) >= clockInterval || p.clock.Since(m.Stored) >= ttl)
}

func (p *puller) readClock(ctx context.Context) error {
	reading, err := p.client.BrokerClock(ctx, p.queue)
	// Apache's broker denies the request to a user who may only subscribe.
	rejection, rejected := errors.AsType[*protocol.Error](err)
	if errors.Is(err, client.ErrNoClock) || rejected && rejection.Code == protocol.NoPermission {
		if !p.warned {
			p.Logger().Warn("times to live depend on the clock of this host", "queue", p.part, "err", err)
		}
		reading.Now, p.warned = time.Now(), true
	} else if err != nil {
		return fmt.Errorf("ask the broker for its time: %w", err)
	}
	p.reading, p.clock = reading, fetch.Clock{Said: reading.Now, At: time.Now()}
	return nil
}
