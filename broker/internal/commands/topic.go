package commands

import (
	"context"
	"log/slog"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
)

// A TopicCreator creates the topic of commands once an edge has joined. The topic gets one queue on one broker
// group, so that it keeps the order for every client.
type TopicCreator struct {
	Access    *access.Control
	Registrar *routing.Registrar
	Routes    *routing.Routes
	Topics    *topics.Table
	Logger    *slog.Logger
}

// Run looks for the topic after each change of the enrollments, and after each registration until it exists.
func (c *TopicCreator) Run(ctx context.Context) {
	for ctx.Err() == nil {
		retry := c.Registrar.NextAttempt()
		needed, changed := c.Access.HasReceivers(enroll.CommandTopic)
		if !needed || c.ensure(ctx) {
			retry = nil
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-retry:
		}
	}
}

// ensure reports whether a broker has the topic. Only the first master by name creates it.
func (c *TopicCreator) ensure(ctx context.Context) bool {
	_, exists := c.Topics.Get(enroll.CommandTopic)
	if exists {
		return true
	}
	exists, err := c.Routes.Exists(ctx, enroll.CommandTopic)
	if exists || err != nil || !c.Routes.IsFirstMaster(ctx) {
		return exists
	}
	_, err = c.Topics.Ensure(topics.ReadWrite(enroll.CommandTopic, 1))
	if err != nil {
		c.Logger.Warn("cannot create the topic of commands; retrying", "err", err)
	}
	return err == nil
}
