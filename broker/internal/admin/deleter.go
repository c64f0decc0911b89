package admin

import (
	"context"

	"github.com/sluicemq/sluice/broker/assignment"
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/pop"
	"github.com/sluicemq/sluice/broker/retry"
	"github.com/sluicemq/sluice/broker/stats"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// A topicDeleter deletes topics from the spool and from all tables.
type topicDeleter struct {
	topics  *topics.Table
	groups  *groups.Table
	offsets *offsets.Table
	modes   *assignment.Table
	stats   *stats.Table
	spool   *spool.Spool
	missed  *missed.Table

	deleteMessages messageDeleter
}

// deleteTopic deletes a topic, or finishes a deletion that failed or was interrupted. The topic table changes first,
// so a power cut before the messages are deleted leaves the spool's queues unreachable, never partly deleted. The
// offsets are deleted before the messages, because they would apply to a new topic of the same name.
func (d *topicDeleter) deleteTopic(ctx context.Context, topic string) error {
	return d.spool.UseBallast(func() error { return d.deleteSteps(ctx, topic) }) // a full disk may have no other way out
}

func (d *topicDeleter) deleteSteps(ctx context.Context, topic string) error {
	if _, exists := d.topics.Get(topic); exists {
		d.spool.Queue(topic, 0) // the spool records the deletion only of a topic that it knows; this one may have only delayed messages
	}
	if _, err := d.topics.Delete(topic); err != nil {
		return err
	}
	d.missed.ForgetTopic(topic)
	if err := d.groups.ForgetTopic(topic); err != nil {
		return err
	}
	if err := d.modes.ForgetTopic(topic); err != nil {
		return err
	}
	if err := d.offsets.RemoveTopic(topic); err != nil {
		return err
	}
	d.stats.ForgetTopic(topic)
	return d.deleteMessages(ctx, topic, func() error { return d.spool.DeleteTopic(topic) })
}

// popRetryTopics returns the topics with the messages of a topic that a group has popped and not acknowledged. Their
// names have two forms. It omits a name of the older form that may have retries of another group.
func (d *topicDeleter) popRetryTopics(group, topic string) (names []string) {
	exists := func(group string) bool {
		_, ok := d.groups.Get(group)
		return ok
	}
	for _, form := range []byte{protocol.PopRetryV2, protocol.PopRetryV1} {
		name := pop.RetryTopic(topic, group, form)
		if _, ok := d.topics.Get(name); ok && name != topic && !retry.IsShared(group, name, exists, d.offsets.Has) {
			names = append(names, name)
		}
	}
	return names
}
