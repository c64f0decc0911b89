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

// Cleanup serves the requests that delete expired and unused data.
type Cleanup struct {
	topics  *topics.Table
	offsets *offsets.Table
	spool   *spool.Spool
	log     *slog.Logger

	deleteMessages messageDeleter
}

// Expired runs one retention pass over the log and the queues (306 and 329), and responds when it has ended. Without
// the request, a pass runs every second.
func (c *Cleanup) Expired(ctx context.Context, _ *remoting.Conn, _ *protocol.Command) (*protocol.Command, error) {
	return handler.Result(c.spool.Retain(ctx))
}

// UnusedTopics deletes the messages whose topic is not in the table (316), as a power cut during the deletion of a
// topic leaves them. It keeps system topics and light queues, which need no entry in the table.
func (c *Cleanup) UnusedTopics(ctx context.Context, _ *remoting.Conn, _ *protocol.Command) (*protocol.Command, error) {
	unused := map[string]struct{}{}
	for q := range c.spool.Queues() {
		name := q.Topic()
		if _, ok := c.topics.Get(name); !ok && !message.IsSystemTopic(name) && !strings.HasPrefix(name, message.LightQueuePrefix) {
			unused[name] = struct{}{}
		}
	}
	for name := range unused {
		inUse := func() bool { _, ok := c.topics.Get(name); return ok }
		if inUse() {
			continue
		}
		err := c.deleteMessages(ctx, name, func() error { return c.spool.DeleteUnusedTopic(name, inUse) })
		if errors.Is(err, spool.ErrInUse) {
			continue
		}
		if err == nil {
			err = c.offsets.RemoveTopic(name)
		}
		if err != nil {
			return nil, err
		}
		c.log.Info("deleted messages that belong to no topic", "topic", name)
	}
	return handler.Success(), nil
}
