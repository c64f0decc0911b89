package broker

import (
	"context"
	"log/slog"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
)

// commandTopic creates the topic of commands once an edge has joined. The topic gets one queue on one broker
// group, so that it keeps the order for every client.
type commandTopic struct {
	access    *access.Control
	registrar *routing.Registrar
	routes    *routing.Routes
	topics    *topics.Table
	log       *slog.Logger
}

// run looks for the topic after each change of the enrollments, and after each registration until it exists.
func (c *commandTopic) run(ctx context.Context) {
	for ctx.Err() == nil {
		retry := c.registrar.NextAttempt()
		needed, changed := c.access.HasReceivers(enroll.CommandTopic)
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
func (c *commandTopic) ensure(ctx context.Context) bool {
	_, exists := c.topics.Get(enroll.CommandTopic)
	if exists {
		return true
	}
	exists, err := c.routes.Exists(ctx, enroll.CommandTopic)
	if exists || err != nil || !c.routes.IsFirstMaster(ctx) {
		return exists
	}
	_, err = c.topics.Ensure(topics.ReadWrite(enroll.CommandTopic, 1))
	if err != nil {
		c.log.Warn("cannot create the topic of commands; retrying", "err", err)
	}
	return err == nil
}
