package rocketmq

import (
	"context"
	"path"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/upstream/fetch"
)

// listInterval is the time between looks for new topics, and so the age of a pattern's status.
const listInterval = 2 * time.Second

// A patternReader runs a Downlink for each RocketMQ topic that matches a pattern. Those have the marks that a
// downlink of their one topic would have, so a changed pattern repeats nothing. One goroutine uses it.
type patternReader struct {
	fetch.Downlink
	pattern string
	topics  fetch.Topics
	client  *SharedClient
	list    topicList
	readers map[string]topicReader // by topic
}

type topicReader struct {
	fetch.Downlink
	routes *routeWatch
	stop   func()
}

// followPattern reads the matching topics until ctx ends. Known topics continue while listing fails.
func followPattern(ctx context.Context, d fetch.Downlink, c *SharedClient) {
	p := &patternReader{
		Downlink: d, pattern: d.Subscription().Pattern, topics: d.NewTopics(),
		client: c, list: topicList{client: c.Client}, readers: map[string]topicReader{},
	}
	d.Retry(ctx, fetch.Whole, c.MasterChanged, p.session)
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
			p.topics.SumUp()
		}
		for _, topic := range p.list.names {
			if matched, _ := path.Match(p.pattern, topic); matched && p.readers[topic].Downlink == nil {
				p.readers[topic] = p.startReader(ctx, topic)
			}
		}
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
			p.topics.Remove(topic)
		} else if seen != 0 && !p.list.changes.Unchanged(topic, seen) {
			r.routes.changed.Notify()
		}
	}
}

// stopDeleted ends the reader of a deleted topic, and reports a gap if it was behind.
func (r topicReader) stopDeleted() {
	pending, blocked := r.Backlog()
	r.stop()
	r.Logger().Info("the upstream no longer has the topic")
	if pending > 0 || blocked {
		r.ReportGap(fetch.Lost, 0)
	}
}

func (p *patternReader) startReader(ctx context.Context, topic string) topicReader {
	d, routes := p.topics.Add(topic), newRouteWatch(p.client.Client, topic)
	routes.changed.Notify() // the first route may come from a name server that does not know all its brokers yet
	return topicReader{d, routes, fetch.Start(ctx, func(ctx context.Context) {
		d.Retry(ctx, fetch.Whole, p.client.MasterChanged, func(ctx context.Context) error { return followTopic(ctx, d, p.client, routes) })
	})}
}
