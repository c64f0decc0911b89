package upstream

import (
	"time"

	"github.com/sluicemq/sluice/upstream/edge"
)

// A Leg is what a comparison of a selection has found for one topic, on the way from a host to one of its upstreams.
type Leg struct {
	Upstream      string `json:"upstream"`
	Topic         string `json:"topic"`
	UpstreamTopic string `json:"upstream_topic"`
	Origin        string `json:"origin,omitempty"` // empty if it counts the messages of all
	Table         bool   `json:"table,omitempty"`  // the upstream is one

	Counts   map[edge.Verdict]int64 `json:"counts"`
	Examples []Example              `json:"examples,omitempty"` // the first that have failed
	Problems []string               `json:"problems,omitempty"` // why the counts may be incomplete
}

// An Example names a message. A core withholds its id from a user who may not read the topic.
type Example struct {
	ID      string       `json:"message_id"`
	Time    time.Time    `json:"time"`
	Verdict edge.Verdict `json:"verdict"`
}

// maxExamples bounds those of a Leg.
const maxExamples = 20

// note counts a message. describe is called if that becomes an example.
func (l *Leg) note(v edge.Verdict, describe func() (Example, bool)) {
	l.Counts[v]++
	if !v.Failed() || len(l.Examples) == maxExamples {
		return
	}
	if example, ok := describe(); ok {
		example.Verdict = v
		l.Examples = append(l.Examples, example)
	}
}

// Count returns the number of messages whose verdict matches.
func (l *Leg) Count(match func(edge.Verdict) bool) (messages int64) {
	for v, n := range l.Counts {
		if match(v) {
			messages += n
		}
	}
	return messages
}
