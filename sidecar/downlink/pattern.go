package downlink

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/sidecar/internal/checkpoints"
	"github.com/sluicemq/sluice/upstream"
)

// listInterval is the time between looks for new topics, and so the age of a pattern's status.
const listInterval = 2 * time.Second

// A patternReader runs a link for each RocketMQ topic that matches a pattern. Those links have the marks that a
// downlink of their one topic would have, so a changed pattern repeats nothing. One goroutine uses it.
type patternReader struct {
	*link
	client  *upstream.SharedClient
	list    topicList
	readers map[string]topicReader // by topic
}

type topicReader struct {
	*link
	routes *routeWatch
	stop   func()
}

// followPattern reads the matching topics until ctx ends. Known topics continue while listing fails.
func followPattern(ctx context.Context, l *link, c *upstream.SharedClient) {
	p := &patternReader{link: l, client: c, list: topicList{client: c.Client}, readers: map[string]topicReader{}}
	l.persist(ctx, whole, c.Client, p.session)
	for _, r := range p.readers {
		r.stop()
	}
}

func (p *patternReader) session(ctx context.Context) error {
	for first := true; first || wake.Sleep(ctx, listInterval); first = false {
		seen := p.list.changes.Version
		if err := p.list.refresh(ctx); err != nil {
			return err
		}
		p.followChanges(ctx, seen)
		if !first { // the first topics need time to fail
			p.sumUp()
		}
		for _, topic := range p.list.names {
			if matched, _ := path.Match(p.pattern, topic); matched && p.readers[topic].link == nil {
				p.readers[topic] = p.startReader(ctx, topic)
			}
		}
		p.topics.Store(int64(len(p.readers)))
	}
	return ctx.Err()
}

// followChanges applies what has happened to known topics since a version of the list. A deleted topic keeps its
// positions, because a name server may only have forgotten it.
func (p *patternReader) followChanges(ctx context.Context, seen uint64) {
	for topic, r := range p.readers {
		if p.list.isDeleted(ctx, topic) {
			r.stopDeleted()
			delete(p.readers, topic)
		} else if seen != 0 && !p.list.changes.Unchanged(topic, seen) {
			r.routes.changed.Notify()
		}
	}
}

// stopDeleted ends the reader of a deleted topic, and reports a gap if it was behind.
func (r topicReader) stopDeleted() {
	last := r.status()
	r.stop()
	r.log.Info("the upstream no longer has the topic")
	if last.Pending > 0 || last.State == Blocked {
		r.reportGap(checkpoints.Lost, 0)
	}
}

func (p *patternReader) startReader(ctx context.Context, topic string) topicReader {
	sub := p.Subscription
	sub.From, sub.To = topic, topic
	l, routes := newLink(p.name, sub, p.o, p.link), newRouteWatch(p.client.Client, topic)
	l.log, l.newStore = l.log.With("topic", topic), p.newStore
	routes.changed.Notify() // the first route may come from a name server that does not know all its brokers yet
	return topicReader{l, routes, start(ctx, func(ctx context.Context) {
		l.persist(ctx, whole, p.client.Client, func(ctx context.Context) error { return followTopic(ctx, l, p.client, routes) })
	})}
}

// sumUp gives the link the backlog of all topics, and the state of one that fails. A new topic has not failed yet.
func (p *patternReader) sumUp() {
	sum, failing := condition{state: Online}, 0
	for _, topic := range slices.Sorted(maps.Keys(p.readers)) {
		s := p.readers[topic].status()
		sum.pending += s.Pending
		if s.State != Online && s.LastError != errConnecting.Error() {
			failing++
			sum.state, sum.err = s.State, fmt.Errorf("%d of %d topics wait; %s: %s", failing, len(p.readers), topic, s.LastError)
		}
	}
	p.change(func() { p.parts[whole] = sum })
}
