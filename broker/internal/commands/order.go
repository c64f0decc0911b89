package commands

import (
	"log/slog"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/protocol/message"
)

// An OrderCheck warns when a client spreads the commands for an enrolled edge over queues, as Apache's clients do
// by default. Their responses have no place for a warning. It is safe for concurrent use.
type OrderCheck struct {
	access   *access.Control
	log      *slog.Logger
	warnings rate.Sometimes

	mu   sync.Mutex
	last map[commandAddress]int32 // the queue of the last command; at most two entries for each enrolled edge
}

type commandAddress struct{ topic, edge string }

// NewOrderCheck returns an OrderCheck that has seen no command.
func NewOrderCheck(c *access.Control, log *slog.Logger) *OrderCheck {
	return &OrderCheck{access: c, log: log, warnings: rate.Sometimes{Interval: time.Hour}, last: map[commandAddress]int32{}}
}

// Note records a message without an ordering key in a topic of commands.
func (c *OrderCheck) Note(m *message.Message) {
	edge, ownTopic := strings.CutPrefix(m.Topic, enroll.CommandsOf)
	if !ownTopic {
		edge, _ = m.Property(message.PropertyTags)
	}
	if !c.access.Enrolled(edge) {
		return
	}
	to := commandAddress{m.Topic, edge}
	c.mu.Lock()
	last, known := c.last[to]
	c.last[to] = m.QueueID
	c.mu.Unlock()
	if known && last != m.QueueID {
		c.warnings.Do(func() {
			c.log.Warn("commands for an edge can arrive out of order, because they are sent to several queues; select the queue by the edge's id",
				"topic", m.Topic, "edge", edge, "from", m.BornHost)
		})
	}
}
