package undelivered

import (
	"fmt"
	"strings"

	"github.com/sluicemq/sluice/internal/observe/health"
)

// unroutedTopic is reported when nothing forwards or reads a topic. A broker reports it only if it has routes.
var unroutedTopic = health.Kind{Code: "unrouted-topic", Severity: health.Degraded, Leftover: true,
	Fix: "Check the topic's spelling. Add a route or a consumer before retention deletes its messages, or delete the topic."}

// UnroutedTopics names the topics with Unrouted messages. They are probably misspelt, or missing from the lanes.
type UnroutedTopics []string

// Problems returns one problem for all of the topics.
func (t UnroutedTopics) Problems() []health.Problem {
	const maxNamed = 5
	if len(t) == 0 {
		return nil
	}
	names := strings.Join(t[:min(len(t), maxNamed)], ", ")
	if len(t) > maxNamed {
		names += fmt.Sprintf(" and %d more", len(t)-maxNamed)
	}
	return health.List{unroutedTopic.Problemf(t[0], "no route forwards and no consumer reads the messages of %s", names)}
}
