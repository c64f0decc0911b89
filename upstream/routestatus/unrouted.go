package routestatus

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/upstream/undelivered"
)

// maxUnrouted bounds the topics that a report lists.
const maxUnrouted = 100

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

// sumUnrouted also returns the names of all topics that are not local.
func sumUnrouted(all []UnroutedTopic) (u Unrouted, names undelivered.UnroutedTopics) {
	u = Unrouted{Count: len(all), Topics: []UnroutedTopic{}}
	var local []UnroutedTopic
	for _, t := range all {
		if t.Local {
			local = append(local, t)
		} else {
			u.Topics, u.Messages = append(u.Topics, t), u.Messages+t.Messages
			names = append(names, t.Topic)
		}
	}
	u.Local, u.Topics = len(local), append(u.Topics, local...)
	u.Topics = slices.Clip(u.Topics[:min(len(u.Topics), maxUnrouted)])
	return u, names
}

func (v *View) unrouted(out *strings.Builder, r *Report) {
	var rows [][]any
	for _, t := range r.Unrouted.Topics {
		rows = append(rows, []any{t.Topic, t.Messages})
	}
	v.Table(out, "UNROUTED TOPIC,MESSAGES", rows)
	if r.Unrouted.Count > len(rows) {
		fmt.Fprintf(out, "of %d unrouted topics in all\n", r.Unrouted.Count)
	}
}
