package clusteradmin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sluicemq/sluice/broker/retry"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// ErrDeadLetters is returned for the deletion of a group that still has dead letters.
var ErrDeadLetters = errors.New("dead letters would be lost")

// A Removal is what the deletion of a group removes from one broker.
type Removal struct {
	Broker      string   `json:"broker"`
	Offsets     int      `json:"offsets"` // committed offsets, one for each queue
	Topics      []string `json:"topics"`  // retry and dead-letter topics
	Retries     int64    `json:"retries"`
	DeadLetters int64    `json:"dead_letters"`
	Deleted     bool     `json:"deleted"`

	server server
	unread int64 // messages that the group has not consumed or acknowledged, with its retries
}

// A Deletion is the planned deletion of a group.
type Deletion struct {
	Removals []Removal

	admin    *Admin
	group    string
	discard  bool
	complete bool // every selected broker is part of the plan
}

// PlanDeletion finds what the deletion of a group removes, and changes nothing. The plan is nil if there is
// nothing to apply, if the group has running members, or if it has dead letters and discard is false.
func (a *Admin) PlanDeletion(ctx context.Context, group string, discard bool) (*Deletion, error) {
	brokers, unreachable := a.snapshotsWith(ctx, group)
	removals, err := collect(brokers, func(b *snapshot) (Removal, error) {
		r, err := b.planRemoval(ctx, group, discard)
		return r, b.failed(err)
	})
	if err != nil || len(removals) == 0 {
		return nil, errors.Join(err, unreachable)
	}
	return &Deletion{Removals: removals, admin: a, group: group, discard: discard, complete: unreachable == nil}, unreachable
}

func (b *snapshot) planRemoval(ctx context.Context, group string, discard bool) (Removal, error) {
	r := Removal{Broker: b.name, Topics: []string{}, server: b.server}
	g, err := b.group(ctx, group, Detail{DeadLetters: true})
	switch {
	case err != nil:
		return r, err
	case len(g.Members) > 0:
		return r, fmt.Errorf("group %q has running members, such as %q; stop them first", group, g.Members[0].ClientID)
	case g.DeadLetters > 0 && !discard:
		return r, fmt.Errorf("%d %w", g.DeadLetters, ErrDeadLetters)
	}
	r.DeadLetters = g.DeadLetters
	for _, queues := range b.offsets[group] {
		r.Offsets += len(queues)
	}
	for _, topic := range append(b.retryTopics(group), message.DeadLetterTopic(group)) {
		queues, err := b.queues(ctx, topic)
		if err != nil {
			return r, err
		}
		if len(queues) > 0 && !retry.IsShared(group, topic, b.hasRealGroup, b.reads) {
			r.Topics = append(r.Topics, topic)
		}
	}
	for _, q := range g.Queues {
		r.unread += q.Lag + q.Unacknowledged
		if q.Retry && slices.Contains(r.Topics, q.Topic) {
			r.Retries += q.Lag
		}
	}
	return r, nil
}

// Unread returns how many messages the group would never get, with its retries and dead letters.
func (d *Deletion) Unread() (n int64) {
	for _, r := range d.Removals {
		n += r.unread + r.DeadLetters
	}
	return n
}

// Apply deletes the group, and marks the removals that succeeded. It can be repeated after a failure.
func (d *Deletion) Apply(ctx context.Context) error {
	var failures []error
	var topics []string
	for i, planned := range d.Removals {
		err := d.remove(ctx, &d.Removals[i])
		failures = append(failures, planned.server.failed(err))
		topics = union(topics, d.Removals[i].Topics, func(topic string) string { return topic })
	}
	// Brokers that still have the topics need their routes.
	if err := errors.Join(failures...); err != nil || !d.complete || d.admin.selection.Broker != "" {
		return err
	}
	return d.admin.deleteRoutes(ctx, topics)
}

// remove plans again, because members or dead letters may have appeared while the operator was asked.
// It deletes the group last, so that a repeated deletion finds it.
func (d *Deletion) remove(ctx context.Context, r *Removal) error {
	b, err := takeSnapshot(ctx, r.server)
	if err != nil {
		return err
	}
	current, err := b.planRemoval(ctx, d.group, d.discard)
	if err != nil {
		return err
	}
	*r = current
	for _, topic := range r.Topics {
		if err := b.do(ctx, protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: topic}); err != nil {
			return err
		}
	}
	err = b.do(ctx, protocol.DeleteSubscriptionGroup, &protocol.DeleteSubscriptionGroupRequest{GroupName: d.group, CleanOffset: true})
	r.Deleted = err == nil
	return err
}

func (a *Admin) deleteRoutes(ctx context.Context, topics []string) error {
	_, err := collect(a.client.NameServers(), func(addr string) (struct{}, error) {
		s := server{client: a.client, name: addr, addr: addr}
		for _, topic := range topics {
			header := protocol.DeleteTopicFromNameServerRequest{Topic: topic, ClusterName: a.selection.Cluster}
			err := s.do(ctx, protocol.DeleteTopicInNameServer, &header)
			if err != nil && !errcode.Is(err, protocol.RequestCodeNotSupported) { // a sidecar stores no routes
				return struct{}{}, s.failed(fmt.Errorf("cannot delete the route of %s: %w", topic, err))
			}
		}
		return struct{}{}, nil
	})
	return err
}
