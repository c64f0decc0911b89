package admin

import (
	"context"
	"strings"

	"github.com/sluicemq/sluice/broker/assignment"
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/pop"
	"github.com/sluicemq/sluice/broker/stats"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/missed"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// remover deletes topics with all that any part knows of them.
type remover struct {
	topics  *topics.Table
	groups  *groups.Table
	offsets *offsets.Table
	modes   *assignment.Table
	stats   *stats.Table
	spool   *spool.Spool
	missed  *missed.Table

	deleteMessages messageDeleter
}

// remove deletes a topic, and finishes a deletion that failed or was cut short. The table
// goes first: should the power fail before the messages are gone, the spool's queues are
// only unreachable, never half there. What groups have read goes before the messages: it
// would count for a new topic's.
func (r *remover) remove(ctx context.Context, topic string) error {
	if _, exists := r.topics.Get(topic); exists {
		r.spool.Queue(topic, 0) // the spool records the deletion only of a topic that it knows; this one may have only delayed messages
	}
	if _, err := r.topics.Delete(topic); err != nil {
		return err
	}
	r.missed.ForgetTopic(topic)
	if err := r.groups.ForgetTopic(topic); err != nil {
		return err
	}
	if err := r.modes.ForgetTopic(topic); err != nil {
		return err
	}
	if err := r.offsets.RemoveTopic(topic); err != nil {
		return err
	}
	r.stats.ForgetTopic(topic)
	return r.deleteMessages(ctx, topic, func() error { return r.spool.DeleteTopic(topic) })
}

// popRetries lists the topics where messages of a topic wait that a group has popped and not
// acknowledged. There are two forms of their names, and the older one may be the retry topic
// of another group.
func (r *remover) popRetries(group, topic string) (names []string) {
	for _, form := range []byte{protocol.PopRetryV2, protocol.PopRetryV1} {
		name := pop.RetryTopic(topic, group, form)
		_, others := r.groups.Get(strings.TrimPrefix(name, message.RetryPrefix))
		if _, ok := r.topics.Get(name); ok && !others && name != topic {
			names = append(names, name)
		}
	}
	return names
}
