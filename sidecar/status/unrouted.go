package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/health"
)

// maxUnrouted bounds the topics that a report lists, and maxUnroutedNamed those in one problem.
const maxUnrouted, maxUnroutedNamed = 100, 5

var unroutedTopic = health.Kind{Code: "unrouted-topic", Severity: health.Degraded,
	Fix: "Check the topic's spelling. Add a lane or a consumer before retention deletes its messages, or delete the topic."}

// An UnroutedTopic holds messages that no lane forwards and no consumer reads.
type UnroutedTopic struct {
	Topic    string `json:"topic"`
	Messages int64  `json:"messages"`
	// Local is true if the topic is meant for consumers on this host, who may come later: the
	// sidecar has no lanes, or the topic receives a downlink or dead-letter notices.
	Local bool `json:"local,omitempty"`
}

// Unrouted sums up the topics that nothing forwards or consumes.
type Unrouted struct {
	Count    int             `json:"count"`
	Local    int             `json:"local"`    // those of Count that are no problem; see UnroutedTopic
	Messages int64           `json:"messages"` // in the topics that are not local
	Topics   []UnroutedTopic `json:"topics"`   // at most 100, the local ones last
}

func sumUnrouted(all []UnroutedTopic) Unrouted {
	u := Unrouted{Count: len(all), Topics: []UnroutedTopic{}}
	var local []UnroutedTopic
	for _, t := range all {
		if t.Local {
			local = append(local, t)
		} else {
			u.Topics, u.Messages = append(u.Topics, t), u.Messages+t.Messages
		}
	}
	u.Local, u.Topics = len(local), append(u.Topics, local...)
	u.Topics = slices.Clip(u.Topics[:min(len(u.Topics), maxUnrouted)])
	return u
}

// noteUnrouted reports the topics whose names are probably misspelt, or missing from the lanes.
func (r *Report) noteUnrouted() {
	count := r.Unrouted.Count - r.Unrouted.Local
	if count == 0 {
		return
	}
	var names []string
	for _, t := range r.Unrouted.Topics[:min(count, maxUnroutedNamed)] {
		names = append(names, t.Topic)
	}
	list := strings.Join(names, ", ")
	if more := count - len(names); more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	r.Health.Addf(unroutedTopic, names[0], "no lane forwards and no consumer reads the messages of %s", list)
}

func (v *View) unrouted(r *Report) {
	var rows [][]any
	for _, t := range r.Unrouted.Topics {
		rows = append(rows, []any{t.Topic, t.Messages})
	}
	v.table("UNROUTED TOPIC,MESSAGES", rows)
	if r.Unrouted.Count > len(rows) {
		fmt.Fprintf(&v.out, "of %d unrouted topics in all\n", r.Unrouted.Count)
	}
}
