package corehttp

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/sluicemq/sluice/internal/apps/session"
	"github.com/sluicemq/sluice/internal/apps/workqueue"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// Commit implements web.Topics. It succeeds if any broker group has taken its part. A position covers all queues, so a
// later commit makes up for the others, and until then they can only repeat messages.
func (b *Brokers) Commit(ctx context.Context, c ingest.Client, topic, group, text string) (complete bool, err error) {
	at, err := parsePosition(text)
	if err = cmp.Or(workqueue.CheckGroup(group), err); err != nil {
		return false, err
	}
	route, err := b.routes.get(ctx, topic, session.RouteAge)
	if err != nil {
		return false, err
	}
	queues := at.queues()
	if len(route.Brokers) == 0 && len(queues) > 0 {
		return false, session.ErrNoTopic(topic)
	}
	shared, release := b.Sessions.Share(c)
	defer release()
	s := source{shared, topic, group}
	brokers := slices.DeleteFunc(slices.Clone(route.Brokers), func(g *lookup.Broker) bool {
		return !slices.ContainsFunc(queues, func(q queue) bool { return q.broker == g.Name })
	})
	asked := b.Sessions.PreferResponsive(brokers)
	errs := make([]error, len(asked))
	var calls sync.WaitGroup
	for i, broker := range asked {
		calls.Go(func() {
			for _, q := range queues {
				if q.broker == broker.Name && q.id < broker.Read && errs[i] == nil {
					errs[i] = s.commit(ctx, broker, q.id, at.places[q])
				}
			}
		})
	}
	calls.Wait()
	for _, err := range errs {
		if session.IsPermanent(err) {
			return false, err
		}
	}
	if len(errs) > 0 && !slices.Contains(errs, nil) {
		return false, ingest.Unavailable(errs[0])
	}
	return len(asked) == len(brokers) && cmp.Or(errs...) == nil, nil
}

// commit moves a group to a place. Because of the epoch, the broker ignores an offset that is lower than the group's or
// older than a reset, and takes one from another history of the queue only up to the divergence.
func (s *source) commit(ctx context.Context, to *lookup.Broker, id int32, at place) error {
	send := func() error {
		h := &protocol.UpdateConsumerOffsetRequest{ConsumerGroup: s.group, Topic: s.topic, QueueID: id, CommitOffset: at.offset}
		req := protocol.NewRequest(protocol.UpdateConsumerOffset, h, nil)
		req.AddField(queueepoch.Field, at.epoch.String())
		_, err := s.Call(ctx, session.CallTimeout, to, req)
		return err
	}
	err := send()
	if errcode.Is(err, protocol.SubscriptionGroupNotExist) { // only a read creates a group, and a commit may come first
		if _, _, err = s.await(ctx, to, id, at, 0); err == nil {
			err = send()
		}
	}
	return err
}
