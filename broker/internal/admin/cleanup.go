package admin

import (
	"context"
	"errors"
	"log/slog"
	"strings"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// upkeep deletes on request what may go: 306, 316 and 329.
type Cleanup struct {
	topics  *topics.Table
	offsets *offsets.Table
	spool   *spool.Spool
	log     *slog.Logger

	deleteMessages messageDeleter
}

// Expired answers 306 and 329. Log and queues are cleaned by one round of retention, which
// otherwise comes every second: what may go is gone with the answer.
func (u *Cleanup) Expired(ctx context.Context, _ *remoting.Conn, _ *protocol.Command) (*protocol.Command, error) {
	return handler.Result(u.spool.Retain(ctx))
}

// UnusedTopics answers 316: messages go whose topic is not in the table. A power cut
// leaves such when it falls into the deletion of a topic. Queues that the broker keeps
// without a topic are none of them.
func (u *Cleanup) UnusedTopics(ctx context.Context, _ *remoting.Conn, _ *protocol.Command) (*protocol.Command, error) {
	unused := map[string]struct{}{}
	for q := range u.spool.Queues() {
		name := q.Topic()
		if _, ok := u.topics.Get(name); !ok && !message.IsSystemTopic(name) && !strings.HasPrefix(name, message.LightQueuePrefix) {
			unused[name] = struct{}{}
		}
	}
	for name := range unused {
		inUse := func() bool { _, ok := u.topics.Get(name); return ok }
		if inUse() {
			continue
		}
		err := u.deleteMessages(ctx, name, func() error { return u.spool.DeleteUnusedTopic(name, inUse) })
		if errors.Is(err, spool.ErrInUse) {
			continue
		}
		if err == nil {
			err = u.offsets.RemoveTopic(name)
		}
		if err != nil {
			return nil, err
		}
		u.log.Info("messages deleted that no topic has", "topic", name)
	}
	return handler.Success(), nil
}
