package rocketmq

import (
	"cmp"
	"context"
	"strings"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/fetch"
)

type fetcher struct{ up *Driver }

func (fetcher) Prepare(s fetch.Subscription) (fetch.Subscription, error) {
	s.To = cmp.Or(s.To, s.From)
	if strings.Contains(s.From, "*") {
		s.Pattern = s.From
	}
	topic := s.From
	if s.To == s.From { // the topics of a pattern must keep their names
		topic = strings.ReplaceAll(topic, "*", "x")
	}
	return s, cmp.Or(s.Validate(), message.ValidateTopic(topic))
}

// Use does nothing, because each downlink pulls for itself.
func (fetcher) Use([]fetch.Downlink) {}

// Fetch reads the downlink's topic, or those of its pattern, with a goroutine for each queue.
func (f fetcher) Fetch(ctx context.Context, d fetch.Downlink) {
	d.Retry(ctx, fetch.Whole, nil, func(ctx context.Context) error { return f.follow(ctx, d) })
}

func (f fetcher) follow(ctx context.Context, d fetch.Downlink) error {
	c, err := f.up.ShareClient(ctx)
	if err != nil {
		return err
	}
	defer c.Release() // after the last commits
	sub := d.Subscription()
	if sub.Pattern == "" {
		return followTopic(ctx, d, c, newRouteWatch(c.Client, sub.From))
	}
	followPattern(ctx, d, c)
	return ctx.Err()
}
