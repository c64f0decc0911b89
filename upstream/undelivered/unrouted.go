package undelivered

import (
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/text/units"
)

// unroutedTopic is reported when nothing forwards or reads a topic. A broker reports it only if it has routes.
var unroutedTopic = health.Kind{Code: "unrouted-topic", Severity: health.Degraded, Leftover: true,
	Fix: "Check the topic's spelling. Add a route or a consumer, or delete the topic. A full edge deletes its messages, with a gap record."}

// UnroutedTopics names the topics with Unrouted messages. They are probably misspelt, or missing from the lanes.
type UnroutedTopics []string

// Problems returns one problem for all of the topics.
func (t UnroutedTopics) Problems() []health.Problem {
	if len(t) == 0 {
		return nil
	}
	return health.List{unroutedTopic.Problemf(t[0], "no route forwards and no consumer reads the messages of %s", units.Names(t))}
}
