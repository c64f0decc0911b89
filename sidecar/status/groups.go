package status

import (
	"github.com/sluicemq/sluice/internal/observe/brokerstats"
	"github.com/sluicemq/sluice/internal/observe/health"
)

// consumerFailed is reported when a sidecar's local consumer group has failed to consume messages.
var consumerFailed = health.Kind{Code: "group-dead-letters", Severity: health.Notice,
	Fix: "Repair the consumer, then run 'sluice group dlq redeliver GROUP' with -n and the address of the RocketMQ input. Turn that input on if it is off."}

// groupDeadLetters counts the dead letters of local consumer groups. No upstream is owed them, so a drain ignores them.
type groupDeadLetters brokerstats.Ranking

func rankGroups(letters map[string]int64) groupDeadLetters {
	return groupDeadLetters(brokerstats.Rank(letters))
}

// Problems implements health.Part.
func (d groupDeadLetters) Problems() []health.Problem {
	var found health.List
	for _, g := range d.Top {
		if g.Value > 0 {
			found.Addf(consumerFailed, g.Name, "local consumer group %s has %d dead letters", g.Name, g.Value)
		}
	}
	return found
}
